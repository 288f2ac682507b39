# The image of INSI: docs/operations/containers.md.
#
#   docker build -t insi .
#   podman build --format docker -t insi .      the OCI format has no place for a health check

ARG BASE=docker.io/library/debian:12-slim

FROM $BASE AS build
# Debian has no GCC 16.
ENV CC=clang-22
WORKDIR /src
COPY Makefile ./
COPY packaging/deps.sh packaging/source.sh packaging/
RUN apt-get update && apt-get upgrade --yes && \
    packaging/deps.sh install make busybox ca-certificates && make deps-build
COPY . .
ARG CFLAGS
RUN make && packaging/image/root.sh build /image

FROM scratch
LABEL org.opencontainers.image.title=INSI \
      org.opencontainers.image.description="A distributed database"
COPY --from=build /image /
ENV PATH=/usr/bin
# A number, so that Kubernetes can verify runAsNonRoot.
USER 65532:65532
WORKDIR /var/lib/insi
VOLUME /var/lib/insi
EXPOSE 8443
# Asks only the node of this container, whose name begins the status.
HEALTHCHECK --interval=5s --timeout=10s --start-period=1m \
    CMD insic --target "$(insid ctl status | sed -n '1s/:.*//p')" ready || exit 1
ENTRYPOINT ["insid"]
CMD ["--init"]
