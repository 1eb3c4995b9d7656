# Ray with raykube. From a clone: docker build -f examples/ray/Dockerfile -t REGISTRY/raykube .
FROM rayproject/ray:2.60.1-py311
USER root
RUN apt-get update && apt-get install -y --no-install-recommends haproxy iproute2 nftables proot slirp4netns \
    && rm -rf /var/lib/apt/lists/*
COPY . /tmp/raykube
RUN pip install --no-cache-dir /tmp/raykube && rm -rf /tmp/raykube
USER ray
