# The image of the simulator, for sweeps on many machines. From the top of the repository:
#
#     docker build --file sim/night/Dockerfile --tag starling-sim .

FROM rust:1.100-slim-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo sim-fast plan 1 > /dev/null

FROM debian:bookworm-slim
COPY --from=build /source/target/sim/sim-fast/starling-sim /usr/bin/starling-sim
COPY --from=build /source/seeds /work/seeds
WORKDIR /work
USER 10001:10001
ENTRYPOINT ["/usr/bin/starling-sim"]
