/// Declares the agent's settings, with their types and help texts. The failover settings are in
/// SettingTable+Failover.swift.
extension Setting {
    /// All settings of the agent, in the order in which the manual lists them.
    public static let all = cluster + standby + node + ports + failover + roles + loggingAndHooks

    private static let cluster = [
        Setting(
            "cluster_name", \.clusterName, .name("cluster name"), in: .cluster, change: .joining,
            help: """
                The name of the cluster. It must be the same on all nodes. A node refuses connections from \
                nodes with a different cluster name, so that two clusters on the same network cannot mix.
                """),
        Setting(
            "primary_region", \.primaryRegion, .name("region"), in: .cluster, change: .creation,
            default: "the region of the node that creates the cluster", example: "iad",
            defaultVariables: ["PRIMARY_REGION"],
            help: """
                The region whose members can vote and become the primary. If you edit this setting after the \
                cluster is created, the agent reports the difference and ignores the new value.
                """),
        Setting(
            "peers", \.peers, .peers, in: .cluster, change: .restart,
            example: "10.0.0.2, 10.0.0.3:5501, dns:my-pg.internal",
            help: """
                The addresses of other members, which this node contacts to find the cluster. One reachable \
                entry is enough, because the node then gets the full list of members from the cluster. \
                'dns:NAME' stands for all addresses that NAME resolves to. Give a port only if it differs \
                from this node's peer_port. If you set peers, you must also set cluster_secret_file or \
                configure certificates.
                """),
        Setting(
            "bootstrap_expect", \.bootstrapExpect, SettingKind<Int>.integer(1...9).orUnset, in: .cluster,
            change: .restart, default: "1 when peers is empty, else not set", example: "3",
            help: """
                The number of members in the primary region that must find each other before they bootstrap \
                (create) a new cluster. All of them must agree on the same new cluster, so a network \
                partition cannot create two clusters. A node that has peers but no bootstrap_expect never \
                creates a cluster; it only joins an existing one.
                """),
        Setting(
            "cluster_secret_file", \.clusterSecretFile, SettingKind<String>.path.orUnset, in: .cluster,
            change: .restart, example: "/etc/matriarch/cluster.secret",
            help: """
                The file with the shared secret that members use to authenticate to each other. Create it \
                with 'matriarch secret create', copy it to every node, and make it readable only by the \
                agent's user (mode 0600). A node with a wrong secret is refused, and the refusal is logged \
                with the node's address. A node without peers generates its own secret in state_directory.
                """),
        Setting(
            "tls_certificate_file", \.tlsCertificateFile, SettingKind<String>.path.orUnset, in: .cluster,
            change: .restart, example: "/etc/matriarch/node.crt",
            help: """
                The certificate, in PEM format, that authenticates this node to the other members. You can \
                use certificates instead of a cluster secret or together with one. The certificate must be \
                issued for node_name and signed by a certificate authority in tls_ca_file. It must be valid \
                for both client and server authentication. If you replace the file, the agent loads the new \
                certificate within a minute.
                """),
        Setting(
            "tls_key_file", \.tlsKeyFile, SettingKind<String>.path.orUnset, in: .cluster, change: .restart,
            example: "/etc/matriarch/node.key",
            help: """
                The private key for tls_certificate_file. The key must not be protected by a password.
                """),
        Setting(
            "tls_ca_file", \.tlsCAFile, SettingKind<String>.path.orUnset, in: .cluster, change: .restart,
            example: "/etc/matriarch/ca.crt",
            help: """
                A file with the certificates of the certificate authorities (CAs) that sign the members' \
                certificates. It may also contain their certificate revocation lists.
                """),
        Setting(
            "tls_ca_key_file", \.tlsCAKeyFile, SettingKind<String>.path.orUnset, in: .cluster,
            change: .restart, example: "/etc/matriarch/ca.key",
            help: """
                A file with the private key of your certificate authority (CA). The CA's certificate must be \
                in tls_ca_file. The agent uses the key to issue this node's certificate, and renews that \
                certificate every week. If you set tls_ca_key_file, do not set tls_certificate_file or \
                tls_key_file.
                """),
        Setting(
            "tls", \.tls, .choice, in: .cluster, change: .shared,
            help: """
                Whether Postgres connections use TLS. With 'on', clients can connect with TLS, and \
                replication uses TLS with both sides verifying each other's certificate. The agents issue \
                and renew the certificates. replication_certificates is an alternative to this setting, so \
                if you set that one, tls defaults to 'off'.
                """),
        Setting(
            "tls_names", \.tlsNames, .list(of: .host, atMost: 64), in: .cluster, change: .shared,
            example: "db.example.com, 10.0.0.100",
            help: """
                Additional host names and IP addresses to include in every node's TLS certificate. List the \
                names that clients use to reach the cluster, such as a DNS alias or a virtual IP. The \
                addresses of all members are always included.
                """),
        Setting(
            "tuning", \.tuning, .choice, in: .cluster, change: .shared,
            help: """
                Whether Matriarch tunes Postgres automatically. With 'auto', each member adjusts Postgres' \
                memory, WAL and worker settings to the size of its machine. A value that you set yourself \
                always takes precedence. In a cluster that was created with 'matriarch adopt', tuning is \
                'off' until you set it.
                """),
        Setting(
            "disk_read_only_at", \.diskReadOnlyAt, SettingKind<Int>.percent(30...99).orOff, in: .cluster,
            change: .shared,
            help: """
                The disk usage at which the cluster becomes read-only. When a disk that holds data or WAL is \
                this full, writes from applications are refused. Writes are accepted again when usage has \
                dropped 5 percentage points below this limit. An early alarm is raised at 10 percentage \
                points below the limit.
                """),
        Setting(
            "proxy_tls", \.proxyTLS, .choice, in: .cluster, change: .shared,
            help: """
                What the proxy does with the TLS connections of clients. With 'terminate', the proxy \
                decrypts each connection and opens its own TLS connection to Postgres. With 'passthrough', \
                the proxy relays the encrypted bytes, which takes less CPU time. The drawback of \
                'passthrough' is that an encrypted cancel request can delay replies in all sessions. A \
                cancel can make Postgres report a commit that the synchronous standbys do not have yet. The \
                proxy cannot see which session is being cancelled, so it holds back replies until the \
                standbys have the commits. If proxy_sessions is 'keep', the proxy decrypts even with \
                'passthrough'. A change applies to new connections.
                """),
        Setting(
            "proxy_sessions", \.proxySessions, .choice, in: .cluster, change: .shared,
            help: """
                What happens to client sessions on proxy_port during a planned change of the primary. With \
                'keep', the proxy moves sessions to the new primary, together with their settings and \
                prepared statements. A session that cannot be moved is disconnected. To move sessions, the \
                proxy decrypts the client's TLS connection itself (TLS termination). 'keep' needs a \
                drain_timeout above 0, and applies only to sessions that start after you set it. With \
                'close', a change of the primary disconnects all sessions.
                """),
        Setting(
            "replication_certificates", \.replicationCertificates, .choice, in: .cluster, change: .restart,
            help: """
                Whether replication connections authenticate with the members' certificates in a cluster \
                with tls = 'off'. With tls = 'on' you do not need this setting, because replication already \
                uses certificates. With 'require', WAL streaming and base backups need TLS and a member's \
                certificate. Postgres can present only one certificate, so applications then also see the \
                member's certificate instead of the one in ssl_cert_file. With 'offer', the node presents \
                its certificate but still accepts replication by password, so it works with both 'off' and \
                'require' nodes. The certificates are derived from the cluster secret, unless tls_ca_file is \
                set. To change the setting in a running cluster, first set 'offer' on every node, one at a \
                time. Then set the final value.
                """),
    ]

    private static let standby = [
        Setting(
            "standby_source", \.standbySource, SettingKind<StandbySourceConninfo>.connectionString.orUnset,
            in: .cluster, change: .restart, example: "host=10.1.0.1,10.1.0.2 port=5432 user=replicator",
            help: """
                The connection string of a primary outside this cluster. A cluster that is created with this \
                setting is a standby cluster. Its leader replicates from that primary until you run \
                `matriarch cluster promote`. The leader uses the value in its own file, so set the same \
                value on all members. After the promotion, the setting is no longer needed, and it is safer \
                to remove it. Adding the setting to an existing ordinary cluster does not make it a standby \
                cluster, and can cause an outage: while any reachable data member has the setting, no \
                primary can start, even in a failover. To make an existing cluster a standby cluster, use \
                `matriarch cluster demote`.
                """),
        Setting(
            "standby_source_password_file", \.standbySourcePasswordFile, SettingKind<String>.path.orUnset,
            in: .cluster, change: .restart, example: "/etc/matriarch/source.password",
            help: """
                A file whose first line is the password of the user in standby_source.
                """),
    ]

    private static let node = [
        Setting(
            "node_name", \.nodeName, .name("node name"), in: .node, change: .joining,
            default: "the host name", example: "pg1", defaultVariables: ["FLY_MACHINE_ID"],
            help: """
                The name of this node. It must be unique in the cluster, and must not change as long as the \
                node keeps its state directory. A second node with the same name is refused.
                """),
        Setting(
            "node_address", \.nodeAddress, .host, in: .node, change: .restart,
            default: "the first address that is not loopback", example: "10.0.0.1",
            help: """
                The host name or IP address at which other members and clients reach this node. Do not \
                include a port.
                """),
        Setting(
            "region", \.region, .name("region"), in: .node, change: .restart,
            defaultVariables: ["FLY_REGION"],
            help: """
                The region that this node is in. Only healthy members of the primary region (see \
                primary_region) can become the primary.
                """),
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
                The kind of this node. A 'data' node runs Postgres, as primary or standby. A 'witness' only \
                votes in elections. It gives a cluster of two data nodes the third voter that automatic \
                failover needs. A 'proxy' node runs on an application's machine, does not vote, and only \
                routes that machine's clients to the cluster. Witness and proxy nodes do not run Postgres \
                and do not need it installed. The kind cannot be changed after the node has joined.
                """),
        Setting(
            "tags", \.tags, .tags, in: .node, change: .restart, example: "nofailover, rack=b2",
            help: """
                Tags that control how the cluster uses this node. 'nofailover' keeps the node from becoming \
                the primary, unless it is the only voter. 'nosync' keeps it from being a synchronous \
                standby, so commits never wait for it and a failover does not need to reach it. \
                'noloadbalance' keeps read traffic away: proxy_readonly_port skips the node, and its HTTP \
                endpoint /replica never returns 200. 'clonefrom' makes new standbys take their base backup \
                from this node instead of from the primary. These four tags also accept a boolean, as in \
                'nofailover=false'. 'priority=N' decides between standbys that have the same WAL: the \
                highest N is promoted. The default priority is 1, and 0 means nofailover. \
                'failover_priority=N' is Patroni's name for priority, and applies only if priority is not \
                set. 'replicatefrom=NODE' makes this node stream from the standby NODE. It applies only \
                while NODE streams from the primary and this node is not needed as a synchronous standby. \
                'delay=1h' makes this node replay WAL one hour late. A delayed node does not vote, and also \
                counts as nofailover, nosync and noloadbalance. Any other key=value is a label for your own \
                use, which Matriarch ignores.
                """),
        Setting(
            "clone_from", \.cloneFrom, .choice, in: .node, change: .reload,
            help: """
                Where this node gets its data when it is cloned. With 'member', it copies from another \
                member and never uses the backup repository. With 'repository', it restores the newest \
                backup. With 'auto', it restores the newest backup if the data is 1 GB or larger and backups \
                are on schedule; otherwise it copies from a member. With both 'repository' and 'auto', the \
                node copies from a member if the restore fails. Both also let a standby fetch WAL from the \
                repository when the primary has already removed that WAL.
                """),
        Setting(
            "data_directory", \.dataDirectory, .path, in: .node, change: .nodeRestart,
            help: """
                The data directory of Postgres (PGDATA). If it is empty, the agent initializes it: with \
                initdb on the node that creates the cluster, and from a base backup on all other nodes.
                """),
        Setting(
            "wal_directory", \.walDirectory, SettingKind<String>.path.orUnset, in: .node,
            change: .nodeRestart,
            example: "/mnt/wal/postgres",
            help: """
                A separate directory for the WAL, usually on its own disk. The agent makes pg_wal a symbolic \
                link to this directory, and keeps the link when the node is cloned or rewound. If the node \
                already has data, the agent moves the WAL to this directory before Postgres starts. If you \
                remove the setting later, the WAL stays where it is.
                """),
        Setting(
            "tuning_memory", \.tuningMemory, SettingKind<UInt64>.size((128 << 20)...(1 << 46)).orUnset,
            in: .node, change: .restart, example: "8GB",
            help: """
                The amount of memory that automatic tuning (see `tuning`) assumes Postgres can use. Set it \
                if the machine also runs other services. By default, tuning uses the total memory of the \
                machine or of the cgroup.
                """),
        Setting(
            "pgbackrest_program", \.pgbackrestProgram, SettingKind<String>.path.orUnset, in: .node,
            change: .restart, example: "/opt/pgbackrest/bin/pgbackrest",
            help: """
                The path of the pgBackRest program that takes backups. By default, the agent uses the first \
                `pgbackrest` that it finds in the directory of the Postgres programs, in its PATH, in \
                /usr/local/bin or in /usr/bin.
                """),
        Setting(
            "state_directory", \.stateDirectory, .path, in: .node, change: .nodeRestart,
            help: """
                The directory in which the agent stores its votes in leader elections (Raft) and its copy of \
                the cluster's shared state. The directory must survive reboots. Never restore it from a \
                backup.
                """),
        Setting(
            "runtime_directory", \.runtimeDirectory, .socketDirectory, in: .node, change: .nodeRestart,
            help: """
                The directory for Unix sockets and for the lease files. These files are valid only until the \
                next boot. The directory should be on a tmpfs, such as /run.
                """),
        Setting(
            "postgres_bin_directory", \.postgresBinDirectory, .path, in: .node, change: .nodeRestart,
            default: "the installation in /usr/lib/postgresql or /usr/pgsql-* that matches the data "
                + "directory's version, or else the newest installation",
            example: "/usr/lib/postgresql/15/bin",
            help: """
                The directory that contains postgres, initdb, pg_basebackup, pg_rewind and pg_controldata.
                """),
        Setting(
            "allow_newer_postgres", \.allowNewerPostgres, .choice, in: .node, change: .restart,
            help: """
                Allows this node to run, or upgrade to, a major version of PostgreSQL that is newer than the \
                versions Matriarch was tested with. Failover may not work with such a version, so use this \
                setting only for testing.
                """),
    ]

    private static let ports = [
        Setting(
            "listen_address", \.listenAddress, .listenAddress, in: .ports, change: .nodeRestart,
            help: """
                The local IP address on which Postgres, the proxy and the agent listen. It applies to all \
                ports in this section.
                """),
        Setting(
            "postgres_port", \.postgresPort, .port, in: .ports, change: .nodeRestart,
            help: """
                The port on which Postgres itself listens. Members use it for replication. Applications \
                should use proxy_port instead, which always routes to the primary.
                """),
        Setting(
            "proxy_port", \.proxyPort, .portOrOff, in: .ports, change: .restart,
            help: """
                The port for read-write connections from applications. On every node, the proxy routes \
                connections on this port to the current primary.
                """),
        Setting(
            "proxy_readonly_port", \.proxyReadonlyPort, .portOrOff, in: .ports, change: .restart,
            help: """
                The port for read-only connections. The proxy routes them to the nearest healthy standby: \
                first the standby on this node, then one in the same region, then any other. If there is no \
                healthy standby, it routes them to the primary.
                """),
        Setting(
            "proxy_readonly_maximum_lag", \.proxyReadonlyMaximumLag, .size(0...(1 << 40)), in: .ports,
            change: .reload,
            help: """
                A standby gets no new sessions from proxy_readonly_port while its replication lag (WAL that \
                is not yet replayed) exceeds this value or is unknown. The value 1TB turns the limit off.
                """),
        Setting(
            "proxy_hold_time", \.proxyHoldTime, .duration(.zero...(.seconds(3600))), in: .ports,
            change: .restart,
            help: """
                How long the proxy keeps a new connection waiting when no server is available for it, for \
                example during a failover. After this time, the connection is refused.
                """),
        Setting(
            "proxy_hold_limit", \.proxyHoldLimit, .integer(0...100_000), in: .ports, change: .restart,
            help: """
                The maximum number of connections that the proxy keeps waiting while no server is available. \
                Further connections are refused immediately.
                """),
        Setting(
            "proxy_socket_directory", \.proxySocketDirectory, SettingKind<String>.socketDirectory.orUnset,
            in: .ports, change: .restart, default: "no unix socket", example: "/var/run/postgresql",
            help: """
                A directory in which the proxy creates a Unix socket for proxy_port, so that psql without a \
                host name connects to the primary. The socket always routes to Postgres on the current \
                primary, and never to the pooler at proxy_pooler_port. Clients on this socket must give a \
                password, as on the TCP port. If systemd runs the proxy, the directory must be under /run.
                """),
        Setting(
            "proxy_pooler_port", \.proxyPoolerPort, .portOrOff, in: .ports, change: .restart,
            help: """
                The port of a connection pooler that you run on every data node. If it is set, TCP \
                connections to proxy_port are routed to the pooler on the primary's node instead of to \
                Postgres. Configure the pooler to connect to the proxy's Unix socket in \
                proxy_socket_directory. This does not create a loop, because that socket bypasses the pooler \
                and always routes to Postgres on the current primary.
                """),
        Setting(
            "proxy_protocol", \.proxyProtocol, .choice, in: .ports, change: .restart,
            help: """
                Whether the proxy sends each client's address to the pooler at proxy_pooler_port, using \
                version 2 of the PROXY protocol. PgBouncer does not support this protocol. The proxy never \
                sends it to Postgres itself.
                """),
        Setting(
            "pgbouncer_socket", \.pgbouncerSocket, SettingKind<String>.postgresSocket.orUnset, in: .ports,
            change: .restart, default: "not set, so PgBouncer is not paused",
            example: "/var/run/postgresql/.s.PGSQL.6432",
            help: """
                The Unix socket of a PgBouncer that connects to proxy_port on this node. The agent pauses \
                this PgBouncer during a switchover, so that its clients wait instead of getting errors. \
                PgBouncer must run as the same user as the agent.
                """),
        Setting(
            "http_port", \.httpPort, .port, in: .ports, change: .restart,
            help: """
                The port on which the agent serves health checks and status over HTTP. This interface is \
                read-only.
                """),
        Setting(
            "peer_port", \.peerPort, .port, in: .ports, change: .restart,
            help: """
                The port on which the agents communicate with each other. These connections are encrypted \
                and mutually authenticated.
                """),
    ]

    private static let roles = [
        Setting(
            "operator_role", \.operatorRole, .role, in: .roles, change: .creation,
            help: """
                The name of the superuser role for administrators. This role logs in with a password.
                """),
        Setting(
            "admin_role", \.adminRole, .role, in: .roles, change: .creation,
            help: """
                The name of the superuser role that the agent itself uses. This role connects only through \
                the Unix socket.
                """),
        Setting(
            "replication_role", \.replicationRole, .role, in: .roles, change: .creation,
            help: """
                The name of the role that standbys use for replication. This role is not a superuser.
                """),
        Setting(
            "operator_password_file", \.operatorPasswordFile, SettingKind<String>.path.orUnset, in: .roles,
            change: .creation, default: "a password is generated at bootstrap",
            example: "/etc/matriarch/operator.password",
            help: """
                A file (mode 0600) that contains the password of operator_role. The cluster takes the \
                password from this file only when the cluster is created. Members that join later get the \
                password from the cluster, and warn if their file differs. A later change of the password \
                does not update this file. In a container, you can put the password in the \
                environment variable OPERATOR_PASSWORD instead.
                """),
        Setting(
            "replication_password_file", \.replicationPasswordFile, SettingKind<String>.path.orUnset,
            in: .roles,
            change: .creation, default: "a password is generated at bootstrap",
            example: "/etc/matriarch/replication.password",
            help: """
                A file (mode 0600) that contains the password of replication_role. It is used in the same \
                way as operator_password_file. In a container, you can put the password in the \
                environment variable REPL_PASSWORD instead.
                """),
    ]

    private static let loggingAndHooks = [
        Setting(
            "log_format", \.logFormat, .choice, in: .telling, change: .reload,
            help: """
                The format of the agent's log. 'text' is for people to read. 'json' writes one JSON object \
                per line, with the same fields, for log collectors. With either format, the systemd journal \
                receives the fields as journal fields. Postgres, the guard and the proxy always log text.
                """),
        Setting(
            "hook_command", \.hookCommand, SettingKind<String>.path.orUnset, in: .telling, change: .reload,
            example: "/etc/matriarch/hook",
            help: """
                A program that the agent runs when this node's role changes, before and after a promotion, \
                and for each alarm. Use it, for example, to move a virtual IP, update DNS or page an \
                operator. The program runs as the agent's user. Its arguments are described in \
                /usr/share/doc/matriarch/operate/hooks.md.
                """),
        Setting(
            "hook_timeout", \.hookTimeout, .duration(.seconds(1)...(.seconds(60))), in: .telling,
            change: .reload,
            help: """
                How long hook_command may run before it is killed. Before a standby is promoted, the agent \
                calls the hook with the argument 'before-promote' and waits for that call to finish. A slow \
                hook can therefore delay a failover or switchover by up to this time. The promotion \
                continues even if the hook fails or is killed.
                """),
    ]
}
