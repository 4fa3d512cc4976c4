# The image of a node: one static program and an empty data folder. From the top of the repository:
#
#     docker build --file node/deploy/Dockerfile --tag starling .
#     docker build --file node/deploy/Dockerfile --tag starling:kubernetes --target kubernetes .
#
# With --build-arg TRAINED=yes the program is built twice, and is faster: see node/deploy/build.
#
# It expects its configuration at /etc/starling/node.yml.

FROM rust:1.100-slim-bookworm AS build
ARG TRAINED=
WORKDIR /source
COPY . .
RUN if [ -n "$TRAINED" ]; then rustup component add llvm-tools; fi \
    && cp "$(node/deploy/build ${TRAINED:+--trained})" /usr/bin/starling \
    && mkdir /empty

# For Kubernetes. Before a pod stops, kubernetes/pre-stop asks if it will come back. That takes a
# shell, curl and jq.
FROM alpine:3.22 AS kubernetes
# A pinned version of a package is removed from Alpine's servers as soon as it is replaced.
# hadolint ignore=DL3018
RUN apk add --no-cache curl jq
COPY --from=build /usr/bin/starling /usr/bin/starling
USER 10001:10001
ENTRYPOINT ["/usr/bin/starling"]

FROM scratch
COPY --from=build /usr/bin/starling /usr/bin/starling
# A new volume gets the owner of the folder that it covers.
COPY --from=build --chown=10001:10001 /empty /data
VOLUME /data
# A number, since there is no /etc/passwd.
USER 10001:10001
# For clients, and for other nodes over TCP and UDP.
EXPOSE 8001 7001 7001/udp
HEALTHCHECK --interval=10s --timeout=6s --start-period=60s \
    CMD ["/usr/bin/starling", "health", "--config", "/etc/starling/node.yml"]
ENTRYPOINT ["/usr/bin/starling"]
CMD ["serve", "--config", "/etc/starling/node.yml"]
