# PostgreSQL and Patroni, as Debian packs them. The settings are in the ConfigMap of manifests/.
FROM debian:13-slim
# The user gets a fixed id, since it owns the files of the volumes. The packages' own database and TLS key are left out.
RUN useradd --system --uid 999 --user-group --no-create-home --home-dir /var/lib/postgresql postgres \
    && mkdir -p /etc/postgresql-common/createcluster.d \
    && echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.d/none.conf \
    && apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends postgresql-17 patroni python3-kubernetes \
    && rm -rf /var/lib/apt/lists/* /etc/ssl/private/*
ENV PATH=/usr/lib/postgresql/17/bin:/usr/bin LANG=C.UTF-8
USER 999:999
