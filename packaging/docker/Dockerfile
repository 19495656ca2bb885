# make deb && docker build -f packaging/docker/Dockerfile -t matriarch .
FROM debian:bookworm-slim
COPY matriarch_*.deb /tmp/
RUN apt-get update && \
    apt-get install -y --no-install-recommends tini ca-certificates pgbackrest postgresql-15 /tmp/matriarch_*.deb && \
    rm -rf /tmp/matriarch_*.deb /var/lib/apt/lists/* && \
    mkdir -p /etc/matriarch/conf.d /run/matriarch/conf.d && \
    printf "include_dir = '%s'\n" /run/matriarch/conf.d conf.d >> /etc/matriarch/matriarch.conf
COPY packaging/docker/start /usr/libexec/matriarch/start
ENV MATRIARCH_DATA_DIRECTORY=/data/postgres MATRIARCH_STATE_DIRECTORY=/data/state
EXPOSE 5432 5433 5434 5500 5501
VOLUME /data
ENTRYPOINT ["/usr/bin/tini", "--", "/usr/libexec/matriarch/start"]
