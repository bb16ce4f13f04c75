# Builds an image with whitewater and its reference node:
#
#   docker build --file Containerfile --tag whitewater .
#   docker run --rm --init --volume "$PWD/runs:/data/results/runs" whitewater run
#
# To test a node of your own, start from this image and add the node and its system file.
# Unmodified servers need more privileges than the default: see "Privileges" in docs/start/install.md.
FROM docker.io/library/rust:1.100-slim-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo build --release --locked

FROM docker.io/library/debian:bookworm-slim
COPY --from=build /source/target/release/whitewater /usr/local/bin/
WORKDIR /data
ENTRYPOINT ["whitewater"]
