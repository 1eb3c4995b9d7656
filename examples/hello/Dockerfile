FROM busybox
ARG VERSION=1
RUN mkdir /www && echo "Hello from version $VERSION" > /www/index.html
