scope: &scope shop
name: db1
namespace: /service/
log: {level: INFO}
restapi:
  listen: 10.0.0.1:8008
  connect_address: 10.0.0.1:8008
  authentication: {username: admin, password: SECRET-1}
etcd3:
  hosts: 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379
  password: SECRET-2
bootstrap:
  method: from_backup
  from_backup:
    command: restore --key SECRET-3
  dcs:
    ttl: 30
    loop_wait: 10
    maximum_lag_on_failover: 33_554_432
    synchronous_mode: on
    synchronous_node_count: 2
    slots:
      cdc: {type: logical, database: shop, plugin: pgoutput}
    postgresql:
      use_pg_rewind: yes
      parameters:
        max_connections: 300
        archive_command: >
          TOKEN=SECRET-4
          push %p
  initdb: [data-checksums, {encoding: UTF8}]
  users:
    admin: {password: SECRET-5}
postgresql:
  listen: 10.0.0.1:5432
  connect_address: 10.0.0.1:5432
  data_dir: /srv/pg/15/shop
  bin_dir: /usr/lib/postgresql/15/bin
  authentication:
    replication: &login
      username: replicator
      password: "SECRET-6"
    superuser:
      <<: *login
      username: dba
  callbacks:
    on_role_change: /usr/local/bin/move-address SECRET-7
  create_replica_methods: [wal_g, basebackup]
  wal_g: {command: fetch SECRET-8}
  pg_hba:
    - host all all 10.0.0.0/8 ldap ldapbindpasswd=SECRET-9
  parameters:
    unix_socket_directories: /var/run/postgresql
  colour: SECRET-10
watchdog: {mode: required}
tags:
  nofailover: false
  clonefrom: yes
  failover_priority: 3
  replicatefrom: db2
  cluster: *scope
  api_token: SECRET-11
