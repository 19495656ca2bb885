extension Setting {
    /// Every setting, in the order of the manual.
    public static let all = cluster + standby + node + ports + failover + roles + telling

    private static let cluster = [
        Setting(
            "cluster_name", \.clusterName, .name("cluster name"), in: .cluster, change: .joining,
            help: """
                The name of the cluster, the same on all of its nodes. A node refuses peers of another name, \
                so that two clusters on one network cannot mix.
                """),
        Setting(
            "primary_region", \.primaryRegion, .name("region"), in: .cluster, change: .creation,
            default: "the region of the node that creates the cluster", example: "iad",
            defaultVariables: ["PRIMARY_REGION"],
            help: """
                The region whose members vote and may become primary. It is read once, at bootstrap. From \
                then on the cluster's value applies; a different value here is reported and has no effect.
                """),
        Setting(
            "peers", \.peers, .peers, in: .cluster, change: .restart,
            example: "10.0.0.2, 10.0.0.3:5501, dns:my-pg.internal",
            help: """
                Other members, to find the cluster by. One reachable entry is enough; the full list of \
                members comes from the cluster. 'dns:NAME' stands for all addresses of a name. A port is \
                only needed where it differs from peer_port here. Setting peers needs cluster_secret_file \
                or certificates.
                """),
        Setting(
            "bootstrap_expect", \.bootstrapExpect, SettingKind<Int>.integer(1...9).orUnset, in: .cluster,
            change: .restart, default: "1 when peers is empty, else not set", example: "3",
            help: """
                How many members of the primary region must find each other before they bootstrap a new \
                cluster. All of them must agree on one proposal, so a network partition cannot create two \
                clusters. Without it, a node with peers only ever joins an existing cluster.
                """),
        Setting(
            "cluster_secret_file", \.clusterSecretFile, SettingKind<String>.path.orUnset, in: .cluster,
            change: .restart, example: "/etc/matriarch/cluster.secret",
            help: """
                The secret by which members authenticate to each other: 'matriarch secret create' writes \
                one; copy it to every node, readable only by the agent's user (mode 0600). A node without \
                the right one is refused, and the refusal is logged with its address. A node without peers \
                makes its own in state_directory.
                """),
        Setting(
            "tls_certificate_file", \.tlsCertificateFile, SettingKind<String>.path.orUnset, in: .cluster,
            change: .restart, example: "/etc/matriarch/node.crt",
            help: """
                The certificate that authenticates this node to its peers, in PEM form, in place of a secret \
                or beside one. It must name node_name and be signed for clients and servers by an authority \
                in tls_ca_file. A new one in the same file is loaded within a minute.
                """),
        Setting(
            "tls_key_file", \.tlsKeyFile, SettingKind<String>.path.orUnset, in: .cluster, change: .restart,
            example: "/etc/matriarch/node.key",
            help: "The private key of tls_certificate_file, without a password."),
        Setting(
            "tls_ca_file", \.tlsCAFile, SettingKind<String>.path.orUnset, in: .cluster, change: .restart,
            example: "/etc/matriarch/ca.crt",
            help: """
                The certificates of the authorities that sign the members' certificates, and their \
                certificate revocation lists, if any.
                """),
        Setting(
            "tls_ca_key_file", \.tlsCAKeyFile, SettingKind<String>.path.orUnset, in: .cluster,
            change: .restart, example: "/etc/matriarch/ca.key",
            help: """
                The private key of an authority in tls_ca_file, in place of tls_certificate_file and \
                tls_key_file: this node then issues its own certificate, and a new one each week.
                """),
        Setting(
            "tls", \.tls, .choice, in: .cluster, change: .shared,
            help: """
                'on': clients are offered TLS, and replication uses it, verified both ways. The agents issue \
                and renew the certificates. \
                Where replication_certificates is set, the default is 'off'.
                """),
        Setting(
            "tls_names", \.tlsNames, .list(of: .host, atMost: 64), in: .cluster, change: .shared,
            example: "db.example.com, 10.0.0.100",
            help: """
                Further names and addresses by which clients call any node. The certificates hold all \
                members' addresses anyway.
                """),
        Setting(
            "tuning", \.tuning, .choice, in: .cluster, change: .shared,
            help: """
                'auto': each member fits Postgres' memory, WAL and worker settings to its machine. Any value \
                that you set wins. A cluster that began with adopted data has \
                'off' until it is set.
                """),
        Setting(
            "disk_read_only_at", \.diskReadOnlyAt, SettingKind<Int>.percent(30...99).orOff, in: .cluster,
            change: .shared,
            help: """
                Applications' writes are refused once a disk with data or WAL is this full, and let in again \
                5 points lower. An alarm comes 10 points before.
                """),
        Setting(
            "proxy_sessions", \.proxySessions, .choice, in: .cluster, change: .shared, since: "0.4",
            help: """
                'keep': a session on proxy_port goes on after a planned change of the primary, with its \
                settings and prepared statements. For that the proxy ends TLS. It applies to sessions that \
                begin afterwards, and needs a drain_timeout above 0. 'close': such a change ends all sessions.
                """),
        Setting(
            "replication_certificates", \.replicationCertificates, .choice, in: .cluster, change: .restart,
            help: """
                'require': WAL streaming and base backups use TLS only, and the client must present a \
                member's certificate. Without tls_ca_file the certificates are issued from the cluster's \
                secret. Postgres presents this node's to applications too, in place of ssl_cert_file. \
                'offer' works with both other values: take a running cluster through it, node by node. \
                It has no effect on Postgres while tls is on.
                """),
    ]

    private static let standby = [
        Setting(
            "standby_source", \.standbySource, SettingKind<SourceAddress>.connectionString.orUnset,
            in: .cluster, change: .restart, example: "host=10.1.0.1,10.1.0.2 port=5432 user=replicator",
            help: """
                A primary elsewhere. A cluster that is created with it copies and follows that primary until \
                `matriarch cluster promote`. Until then the leader's value applies, and later the line may \
                stay. Any other cluster opens no primary while a data member has this setting.
                """),
        Setting(
            "standby_source_password_file", \.standbySourcePasswordFile, SettingKind<String>.path.orUnset,
            in: .cluster, change: .restart, example: "/etc/matriarch/source.password",
            help: "Its first line is the password of the user in standby_source."),
    ]

    private static let node = [
        Setting(
            "node_name", \.nodeName, .name("node name"), in: .node, change: .joining,
            default: "the host name", example: "pg1", defaultVariables: ["FLY_MACHINE_ID"],
            help: """
                The name of this node: unique in the cluster, and the same for as long as the node keeps its \
                state. A second node of the same name is refused.
                """),
        Setting(
            "node_address", \.nodeAddress, .host, in: .node, change: .restart,
            default: "the first address that is not loopback", example: "10.0.0.1",
            help: "Where peers and clients reach this node: a name or an IP address, without a port."),
        Setting(
            "region", \.region, .name("region"), in: .node, change: .restart,
            defaultVariables: ["FLY_REGION"],
            help: "Where this node is. Only healthy members of the primary region become primary."),
        Setting(
            "zone", \.zone, SettingKind<String>.name("zone").orUnset, in: .node, change: .restart,
            example: "eu-west-1a",
            help: """
                The failure domain of this node within its region, such as an availability zone or a rack. \
                Voters and synchronous standbys are spread over the zones.
                """),
        Setting(
            "node_kind", \.nodeKind, .choice, in: .node, change: .joining,
            help: """
                A 'data' node runs Postgres, as primary or standby. A 'witness' only votes: with two data \
                nodes it is the third voter that automatic failover needs. A 'proxy' has no vote, and only \
                leads the clients of an application's machine to the cluster. These two run no Postgres and \
                need none installed. A node keeps the kind that it joined with.
                """),
        Setting(
            "tags", \.tags, .tags, in: .node, change: .restart, example: "nofailover, rack=b2",
            help: """
                Tags of this node. 'nofailover': never becomes primary. 'priority=N': of several standbys \
                with the same WAL, the one with the highest is promoted; 1 when not set, 0 is nofailover. \
                Patroni's 'failover_priority=N' means the same where priority is not set. 'noloadbalance': \
                proxy_readonly_port never routes here, and /replica over HTTP never answers 200. \
                'clonefrom': base backups for new standbys are taken from here instead of from the primary. \
                'nosync': never a synchronous standby, and a failover does not count on it. The four without \
                a value also take a boolean, as in 'nofailover=false'. Any other key=value is a label, left \
                alone. 'replicatefrom=NODE': stream from that standby while it streams from the primary, \
                unless commits need this one as a synchronous standby. 'delay=1h': replays WAL that much \
                later, has no vote, and implies nofailover, nosync and noloadbalance.
                """),
        Setting(
            "clone_from", \.cloneFrom, .choice, in: .node, change: .reload,
            help: """
                Where this node gets its data. 'repository': from the newest backup, and from a member if \
                that fails. 'auto': the same for 1 GB or more, unless the backup is overdue. With both, a \
                standby fetches WAL there that the primary has removed. 'member': the repository is not used.
                """),
        Setting(
            "data_directory", \.dataDirectory, .path, in: .node, change: .nodeRestart,
            help: """
                The data directory of Postgres (PGDATA). When it is empty, the agent fills it: by initdb on \
                the node that bootstraps the cluster, by a base backup elsewhere.
                """),
        Setting(
            "wal_directory", \.walDirectory, SettingKind<String>.path.orUnset, in: .node,
            change: .nodeRestart,
            example: "/mnt/wal/postgres",
            help: """
                A directory for the WAL, usually on a disk of its own: pg_wal becomes a link to it, and \
                stays one through clones and rewinds. On a node that has data the WAL is moved there before \
                Postgres starts. Taking the setting out leaves the WAL where it is.
                """),
        Setting(
            "tuning_memory", \.tuningMemory, SettingKind<UInt64>.size((128 << 20)...(1 << 46)).orUnset,
            in: .node, change: .restart, example: "8GB",
            help: """
                The memory that `tuning` counts on, for a machine that runs more than this Postgres. When \
                this is left out, that is all that the machine or the cgroup has.
                """),
        Setting(
            "pgbackrest_program", \.pgbackrestProgram, SettingKind<String>.path.orUnset, in: .node,
            change: .restart, example: "/opt/pgbackrest/bin/pgbackrest",
            help: """
                The pgBackRest that takes backups. When this is left out, the first `pgbackrest` beside \
                Postgres' programs, in the agent's PATH, in /usr/local/bin or in /usr/bin is used.
                """),
        Setting(
            "state_directory", \.stateDirectory, .path, in: .node, change: .nodeRestart,
            help: """
                Where the agent keeps its Raft state: term, vote and cluster document. It must survive \
                reboots. Never restore it from a backup.
                """),
        Setting(
            "runtime_directory", \.runtimeDirectory, .socketDirectory, in: .node, change: .nodeRestart,
            help: "Sockets, and lease state that is valid until the next boot. On a tmpfs, as /run is."),
        Setting(
            "postgres_bin_directory", \.postgresBinDirectory, .path, in: .node, change: .nodeRestart,
            default: "in /usr/lib/postgresql or /usr/pgsql-*, by the data's version, else the newest",
            example: "/usr/lib/postgresql/15/bin",
            help: "Where postgres, initdb, pg_basebackup, pg_rewind and pg_controldata are."),
        Setting(
            "allow_newer_postgres", \.allowNewerPostgres, .choice, in: .node, change: .restart,
            help: """
                Lets this node run, or upgrade to, a major version of PostgreSQL that is newer than those \
                that Matriarch was tested with. Failover may not work with it: use this for trials.
                """),
    ]

    private static let ports = [
        Setting(
            "listen_address", \.listenAddress, .listenAddress, in: .ports, change: .nodeRestart,
            help: "The address that all ports below listen on."),
        Setting(
            "postgres_port", \.postgresPort, .port, in: .ports, change: .nodeRestart,
            help: """
                Postgres itself. Members replicate through it. Applications should use proxy_port, which \
                always routes to the primary.
                """),
        Setting(
            "proxy_port", \.proxyPort, .portOrOff, in: .ports, change: .restart,
            help: "Read-write: on every node it routes to the writable primary."),
        Setting(
            "proxy_readonly_port", \.proxyReadonlyPort, .portOrOff, in: .ports, change: .restart,
            help: """
                Read-only: routes to the nearest healthy standby (this node's, one of its region, any \
                other), and to the primary when there is none.
                """),
        Setting(
            "proxy_readonly_maximum_lag", \.proxyReadonlyMaximumLag, .size(0...(1 << 40)), in: .ports,
            change: .reload,
            help: """
                New read-only sessions go to no standby whose replication lag (WAL left to replay) is above \
                this.
                """),
        Setting(
            "proxy_hold_time", \.proxyHoldTime, .duration(.zero...(.seconds(3600))), in: .ports,
            change: .restart,
            help: """
                How long a new client waits at a proxy port while there is no server for it, before the \
                connection is refused.
                """),
        Setting(
            "proxy_hold_limit", \.proxyHoldLimit, .integer(0...100_000), in: .ports, change: .restart,
            help: "How many clients may wait for a server at a time. More are refused at once."),
        Setting(
            "proxy_socket_directory", \.proxySocketDirectory, SettingKind<String>.socketDirectory.orUnset,
            in: .ports, change: .restart, default: "no unix socket", example: "/var/run/postgresql",
            help: """
                Makes a unix socket for proxy_port there, so that psql without a host finds the primary. It \
                asks for a password as the port does. The directory must be below /run where systemd runs \
                the proxy.
                """),
        Setting(
            "proxy_pooler_port", \.proxyPoolerPort, .portOrOff, in: .ports, change: .restart,
            help: """
                The port of a connection pooler on every data node. proxy_port then routes to the pooler \
                beside the primary. Let the pooler connect to the socket in proxy_socket_directory, which \
                always routes to Postgres itself.
                """),
        Setting(
            "proxy_protocol", \.proxyProtocol, .choice, in: .ports, change: .restart,
            help: """
                Tells that pooler each client's address, by version 2 of the PROXY protocol. PgBouncer does \
                not understand it; Postgres itself never gets it.
                """),
        Setting(
            "pgbouncer_socket", \.pgbouncerSocket, SettingKind<String>.postgresSocket.orUnset, in: .ports,
            change: .restart, default: "there is no PgBouncer to pause",
            example: "/var/run/postgresql/.s.PGSQL.6432",
            help: """
                The Unix socket of a PgBouncer whose clients come to proxy_port of this node. matriarchd \
                pauses it during a switchover, so that its clients only wait. It must run as the same user.
                """),
        Setting(
            "http_port", \.httpPort, .port, in: .ports, change: .restart,
            help: "Checks and status over HTTP. Read-only."),
        Setting(
            "peer_port", \.peerPort, .port, in: .ports, change: .restart,
            help: "Agents talk to each other here, encrypted and mutually authenticated."),
    ]

    private static let roles = [
        Setting(
            "operator_role", \.operatorRole, .role, in: .roles, change: .creation,
            help: "The superuser for people. Logs in with a password."),
        Setting(
            "admin_role", \.adminRole, .role, in: .roles, change: .creation,
            help: "The agent's own superuser. Connects through the Unix socket only."),
        Setting(
            "replication_role", \.replicationRole, .role, in: .roles, change: .creation,
            help: "The role that standbys replicate as. Not a superuser."),
        Setting(
            "operator_password_file", \.operatorPasswordFile, SettingKind<String>.path.orUnset, in: .roles,
            change: .creation, default: "a password is generated at bootstrap",
            example: "/etc/matriarch/operator.password",
            help: """
                A file (mode 0600) with the password of operator_role. Read when the cluster is created; \
                later members get the password from the cluster, and a differing one here is reported. \
                'matriarch password rotate' changes the password, and leaves this file as it is. The \
                variable OPERATOR_PASSWORD may hold the password itself instead.
                """),
        Setting(
            "replication_password_file", \.replicationPasswordFile, SettingKind<String>.path.orUnset,
            in: .roles,
            change: .creation, default: "a password is generated at bootstrap",
            example: "/etc/matriarch/replication.password",
            help: """
                The same for replication_role. The variable REPL_PASSWORD may hold the password itself \
                instead.
                """),
    ]

    private static let telling = [
        Setting(
            "log_format", \.logFormat, .choice, in: .telling, change: .reload,
            help: """
                'text' for people; 'json' writes an object per line, with the same fields, for programs that \
                collect logs. The journal of systemd gets the fields as its own in both cases. Postgres, \
                guard and proxy write their lines as text.
                """),
        Setting(
            "hook_command", \.hookCommand, SettingKind<String>.path.orUnset, in: .telling, change: .reload,
            example: "/etc/matriarch/hook",
            help: """
                A program that is run when this node's role changes, around a promotion, and for each alarm: \
                to move a virtual IP, to change DNS, to page an operator. Its arguments are in \
                /usr/share/doc/matriarch/operate/hooks.md. It runs as the agent's user.
                """),
        Setting(
            "hook_timeout", \.hookTimeout, .duration(.seconds(1)...(.seconds(60))), in: .telling,
            change: .reload,
            help: """
                How long hook_command may take before it is killed. A promotion waits for it once, before it \
                begins.
                """),
    ]
}
