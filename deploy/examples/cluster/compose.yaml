# Three nodes with Docker Compose. For real ones run one service per machine, publish the port, and set --advertise to
# the machine's name.
#
#   docker compose up -d node1
#   echo "OMSNODE_TOKEN=$(docker compose exec node1 omsnode token create --uses 2)" >.env
#   docker compose up -d                     # node2 and node3 join
#   rm .env                                  # they need no token any more
#   docker compose exec node1 omsnode node list

x-node: &node
  image: omsnode
  build:
    context: ../../..
    dockerfile_inline: |
      FROM rust:1.100-bookworm AS build
      COPY . /src
      RUN cargo build --manifest-path /src/Cargo.toml --release -p oms-cli
      FROM debian:bookworm-slim
      # Encryption and compression of connections to Kafka.
      RUN apt-get update && apt-get install -y --no-install-recommends libssl3 zlib1g && rm -rf /var/lib/apt/lists/*
      COPY --from=build /src/target/release/omsnode /usr/local/bin/omsnode
      ENTRYPOINT ["omsnode"]
  restart: unless-stopped
  stop_grace_period: 60s
  init: true

services:
  node1:
    <<: *node
    command: start --data-dir /data --listen 0.0.0.0:7070 --advertise node1:7070 --region north
    ports: ["127.0.0.1:7070:7070"]
    volumes: ["node1:/data"]

  node2:
    <<: *node
    command: join node1:7070,node3:7070 --data-dir /data --listen 0.0.0.0:7070 --advertise node2:7070 --region east
    environment: ["OMSNODE_TOKEN=${OMSNODE_TOKEN:-}"]
    volumes: ["node2:/data"]

  node3:
    <<: *node
    command: join node1:7070,node2:7070 --data-dir /data --listen 0.0.0.0:7070 --advertise node3:7070 --region west
    environment: ["OMSNODE_TOKEN=${OMSNODE_TOKEN:-}"]
    volumes: ["node3:/data"]

volumes:
  node1:
  node2:
  node3:
