# Patroni as the laboratory runs it, beside an etcd on each machine. What stands here is Debian's
# own template without what is for its packages of clusters; @WORDS@ are set by the program.
scope: compare
namespace: /compare/
name: @NAME@

etcd3:
  hosts: @ETCD@

restapi:
  listen: @ADDRESS@:8008
  connect_address: @ADDRESS@:8008

bootstrap:
  dcs:
    ttl: @TTL@
    loop_wait: @LOOP@
    retry_timeout: @RETRY@
    @START@
    maximum_lag_on_failover: 1048576
    check_timeline: true
    synchronous_mode: @SYNCHRONOUS@
    synchronous_mode_strict: @STRICT@
    postgresql:
      use_pg_rewind: true
      remove_data_directory_on_rewind_failure: true
      remove_data_directory_on_diverged_timelines: true
      use_slots: true
      @PARAMETERS@
  initdb:
  - encoding: UTF8
  - data-checksums
  pg_hba:
  - local all all trust
  - host all all all scram-sha-256
  - host replication all all scram-sha-256

postgresql:
  listen: "*:5432"
  connect_address: @ADDRESS@:5432
  data_dir: @DATA@
  bin_dir: @BIN@
  pgpass: @DIRECTORY@/pgpass
  authentication:
    replication: {username: @REPLICATOR@, password: @REPLICATION@}
    superuser: {username: postgres, password: @PASSWORD@}
    rewind: {username: rewinder, password: @REPLICATION@}
  parameters:
    unix_socket_directories: @DIRECTORY@
    password_encryption: scram-sha-256
    ssl: "@SSL@"
    ssl_cert_file: @DIRECTORY@/server.pem
    ssl_key_file: @DIRECTORY@/server.key
