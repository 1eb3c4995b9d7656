FROM python:3.15-slim
COPY counter.py /
CMD ["python3", "/counter.py"]
