# An image with the command, for every role:
#   docker build -f packaging/Dockerfile -t ashlar .
#   docker run --network host -v ashlar:/srv/ashlar ashlar quickstart --dir /srv/ashlar
# The volume belongs to the user of the image; a directory of the host must be given to it first: chown 900:900 DIR
# The network of the host, because `quickstart` listens on loopback addresses only.
FROM rust:1.95-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends clang libclang-dev cmake protobuf-compiler \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
RUN cargo build --release --locked --ignore-rust-version -p cli && strip --strip-unneeded target/release/ashlar

FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends fuse3 libgssapi-krb5-2 libstdc++6 && rm -rf /var/lib/apt/lists/* \
    && useradd --system --user-group --uid 900 --home-dir /srv/ashlar --shell /usr/sbin/nologin ashlar \
    && install -d -o ashlar -g ashlar -m 0700 /srv/ashlar
COPY --from=build /src/target/release/ashlar /usr/local/bin/ashlar
USER ashlar
VOLUME /srv/ashlar
STOPSIGNAL SIGTERM
ENTRYPOINT ["ashlar"]
CMD ["--help"]
