apiVersion: v1
kind: ConfigMap
metadata:
  name: postgres
data:
  # Patroni's settings for each member. Names, addresses and passwords come from the variables of the pod.
  member.yaml: |
    scope: postgres
    kubernetes:
      labels: {app: postgres}
      # The leader's lock and the address of the Service are one object, so one write moves both.
      use_endpoints: true
      ports: [{name: postgres, port: 5432}]
    restapi:
      listen: 0.0.0.0:8008
    postgresql:
      listen: 0.0.0.0:5432
      # PostgreSQL needs an empty directory of its own, which the top of a volume may not be.
      data_dir: /var/lib/postgresql/data
      pgpass: /dev/shm/pgpass
      use_unix_socket: true
      authentication:
        superuser: {username: postgres}
      # With a slot, an unfinished copy would count as a standby, and confirm commits.
      basebackup: [no-slot, {checkpoint: fast}]
      parameters:
        unix_socket_directories: /dev/shm
        # Parallel queries may need more than the 64 MiB of a pod's /dev/shm.
        dynamic_shared_memory_type: sysv
      # The superuser has no password, and connects only from within the pod.
      pg_hba:
        - local all postgres peer
        - local replication replicator scram-sha-256
        - host replication replicator all scram-sha-256
        - host all all all scram-sha-256

  # How the database is created. Later, change what is below `dcs` with `patronictl edit-config`.
  bootstrap.yaml: |
    bootstrap:
      initdb: [data-checksums, {encoding: UTF8}]
      post_bootstrap: psql --no-psqlrc --set ON_ERROR_STOP=1 --file /etc/patroni/bootstrap.sql
      dcs:
        # A primary is replaced `ttl` seconds after its last sign of life. Patroni allows no less than 20.
        ttl: 20
        loop_wait: 1
        retry_timeout: 9
        # A commit waits until either standby has it on disk, even while there is no standby.
        synchronous_mode: quorum
        synchronous_mode_strict: true
        # Without the cluster's API, the primary goes on as long as it reaches all members.
        failsafe_mode: true
        postgresql:
          use_pg_rewind: true
          parameters:
            # A primary that stops waits this long for a standby that is gone.
            wal_sender_timeout: 10s
            # An absent member must not fill the disks of the others.
            max_slot_wal_keep_size: 4GB
            # The transaction of a client on a lost machine keeps its locks for about this long.
            tcp_keepalives_idle: 10
            tcp_keepalives_interval: 5
            tcp_user_timeout: 30s

  bootstrap.sql: |
    \getenv password APP_PASSWORD
    -- The log would show the password of a statement that fails.
    set log_min_error_statement = panic;
    create role app login password :'password';
    create database app owner app;
    -- Commits must wait for the very first standby, too. Until then Patroni 4.0 writes an invalid value, so this one stays.
    \! echo "synchronous_standby_names = '*'" >>/var/lib/postgresql/data/postgresql.base.conf
    select pg_reload_conf();

  # Only the first member may create a database. So an empty member cannot get ahead of one that is restored from a backup.
  start.sh: |
    case $PATRONI_NAME in
    *-0) exec patroni /etc/patroni ;;
    *) exec patroni /etc/patroni/member.yaml ;;
    esac

  # A primary hands over before its pod stops.
  stop.sh: |
    if [ "$(psql --no-psqlrc -Atc 'select pg_is_in_recovery()')" = f ]; then
        patronictl switchover --leader "$PATRONI_NAME" --force
    fi
---
# The variables of a client, besides PGPASSWORD.
apiVersion: v1
kind: ConfigMap
metadata:
  name: postgres-client
data:
  PGHOST: postgres
  PGDATABASE: app
  PGUSER: app
  PGCONNECT_TIMEOUT: "2"
