# One image for every role; see docs/operations/containers.md.
#   docker build -f packaging/Dockerfile -t ashlar .
ARG BASE=docker.io/library/debian:bookworm-slim

FROM docker.io/library/rust:1.100-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends libclang-dev protobuf-compiler python3 && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
RUN cargo build --release --locked -p cli && install -D --strip target/release/ashlar /out/bin/ashlar \
    && packaging/notices.py ashlar /out/share/doc/ashlar

# To use a program that is already built, unpack its archive and add: --build-context program=DIRECTORY
FROM scratch AS program
COPY --from=build /out/ /

FROM $BASE
# The Helm chart needs curl, jq and openssl to create its keys.
RUN apt-get update && apt-get install -y --no-install-recommends curl fuse3 jq libgssapi-krb5-2 libstdc++6 openssl \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --system --gid 900 ashlar \
    && useradd --system --uid 900 --gid 900 --home-dir /srv/ashlar --shell /usr/sbin/nologin ashlar \
    && install -d -o 900 -g 900 -m 0700 /srv/ashlar /data
COPY --from=program / /usr/local/
# Kubernetes accepts only numbers under runAsNonRoot.
USER 900:900
VOLUME /srv/ashlar
EXPOSE 9000
STOPSIGNAL SIGTERM
ENTRYPOINT ["ashlar"]
CMD ["--help"]
