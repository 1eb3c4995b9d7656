# The service `verify` exits with 0 only if it sees what it would see in Docker. `page` waits for it.
name: like_docker
services:
  my_store:
    image: redis:7-alpine
    pull_policy: never
    command: [--port, "7001"]
    container_name: Store.Local
    restart: unless-stopped
    healthcheck: {test: 'redis-cli -p "$$PORT" ping', interval: 1s}
    environment: {PORT: 7001}
    networks: {back: {aliases: [cache]}}
  writer:
    build:
      dockerfile_inline: |
        FROM python:3.15-slim
        RUN mkdir /shared && echo seeded > /shared/from-image && chown -R app /shared
        USER app
    command: sh -c 'sleep 1; echo written > /shared/from-writer'
    volumes: ["shared:/shared"]
    networks: [back]
  verify:
    image: python:3.15-slim
    entrypoint: [python3, /project/verify.py]
    command: ["$$(LITERAL)", "$$$$"]
    user: app
    hostname: verifier
    init: true
    working_dir: /site
    environment: {LITERAL: "a$$b $$(HOME)"}
    links: ["my_store:linked"]
    extra_hosts: ["elsewhere=192.0.2.1"]
    volumes:
      - ./verify.py:/project/verify.py:ro
      - ./site:/site
      - shared:/shared:ro
    tmpfs: /scratch
    secrets: [token]
    configs: [{source: greeting, target: /etc/greeting}]
    networks: [back, front]
    depends_on:
      my_store: {condition: service_healthy}
      writer: {condition: service_completed_successfully}
  page:
    image: python:3.15-slim
    command: python3 -m http.server 80 --directory /www
    ports: ["8080:80"]
    volumes: ["./site:/www:ro"]
    networks: [front]
    depends_on:
      verify: {condition: service_completed_successfully}
volumes:
  shared:
networks:
  back:
  front:
secrets:
  token: {file: site/index.html}
configs:
  greeting: {content: "costs 5$$"}
