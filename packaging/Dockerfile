# Builds an image with the trilith binary, its licences and an unprivileged user:
#   docker build -f packaging/Dockerfile -t trilith .
#   docker run -p 127.0.0.1:6379:6379 -v trilith:/data -e TRILITH_REQUIREPASS=... trilith
#
# A release compiles nothing here. It passes its profile-guided programs with `--build-context programs=DIRECTORY`, where
# DIRECTORY has a folder for each architecture (amd64, arm64) with the contents of the release's archive.
FROM rust:1.95-slim-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev make \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /source
COPY . .
RUN cargo build --profile dist --locked -p trilith-server \
    && packaging/notices server >LICENSE-THIRD-PARTY

FROM scratch AS programs
ARG TARGETARCH
COPY --from=build /source/target/dist/trilith /source/LICENSE-* /$TARGETARCH/

FROM debian:bookworm-slim
ARG TARGETARCH
RUN useradd --system --uid 10001 --home-dir /data --shell /usr/sbin/nologin trilith \
    && install -d -o trilith -g trilith -m 700 /data
COPY --from=programs /$TARGETARCH/trilith /usr/local/bin/trilith
COPY --from=programs /$TARGETARCH/LICENSE-* /usr/share/doc/trilith/
# Fails if the program needs a newer glibc than the image has.
RUN trilith --version
USER trilith
VOLUME /data
# Redis clients, HTTP (console and metrics), cluster bus.
EXPOSE 6379 6380 16379
ENV TRILITH_DATA=/data TRILITH_BIND=0.0.0.0 TRILITH_HTTP_BIND=0.0.0.0
# In a cluster, a node with an empty volume replaces the dead member that had its TRILITH_ANNOUNCE.
ENV TRILITH_REPLACE=yes
STOPSIGNAL SIGTERM
ENTRYPOINT ["trilith"]
CMD ["serve"]
