# From the top of the repository: docker build -f deploy/Dockerfile -t omsnode:0.6.0 .

FROM node:26-bookworm-slim AS nodejs

# Has the C and C++ compilers, make, pkg-config and the headers of OpenSSL and zlib.
FROM rust:1.100-bookworm AS build
COPY --from=nodejs /usr/local /opt/nodejs
ENV PATH=/opt/nodejs/bin:$PATH
WORKDIR /src
COPY . .
RUN (cd node/console && node install.js)
RUN cargo build --profile dist --locked -p oms-cli && strip -o /omsnode target/dist/omsnode

FROM debian:bookworm-slim
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates libssl3 zlib1g \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 10001 omsnode \
    && useradd --uid 10001 --gid 10001 --home-dir /var/lib/omsnode --shell /usr/sbin/nologin omsnode \
    && install -d -m 700 -o omsnode -g omsnode /var/lib/omsnode
COPY --from=build /omsnode /usr/local/bin/omsnode
USER 10001:10001
ENV OMSNODE_DATA_DIR=/var/lib/omsnode
ENV OMSNODE_LISTEN=0.0.0.0:7070
ENV OMSNODE_REQUIRE_LOGIN=true
# For commands in the container.
ENV OMSNODE_API_TOKEN_FILE=/var/lib/omsnode/local.token
VOLUME /var/lib/omsnode
EXPOSE 7070
ENTRYPOINT ["omsnode"]
CMD ["start"]
