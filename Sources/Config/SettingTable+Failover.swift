/// The settings of leases, failover and switchover.
extension Setting {
    static let failover = [
        Setting(
            "lease_duration", \.leaseDuration, .duration(.seconds(1)...(.seconds(60))), in: .failover,
            change: .shared,
            help: """
                How long a primary may accept writes without contact to a majority of the voters. Failover \
                comes about this long after the primary stopped responding. \
                Short leases need fast networks: 'matriarchd --check-config' prints the round trip that \
                the lease allows.
                """),
        Setting(
            "lease_expiry", \.leaseExpiry, .choice, in: .failover, change: .shared, since: "0.5",
            help: """
                What happens to a primary whose lease ends while its commits wait for a standby. 'suspend': \
                its processes are halted for up to 20s, and go on with all sessions if no other member was \
                promoted. 'stop': they are killed. A cluster that was created before release 0.5 has 'stop'.
                """),
        Setting(
            "heartbeat_interval", \.heartbeatInterval,
            SettingKind<Duration>.duration(.milliseconds(20)...(.seconds(20))).orUnset, in: .failover,
            change: .restart, default: "lease_duration / 10", example: "500ms",
            help: "How often the leader renews its lease. Three may be lost before a lease is in danger."),
        Setting(
            "watchdog_device", \.watchdogDevice, SettingKind<String>.path.orUnset, in: .failover,
            change: .nodeRestart, default: "no watchdog", example: "/dev/watchdog",
            help: """
                A Linux watchdog device, which resets this machine if the guard stops while its Postgres is \
                the primary. The agent's user must be able to write to it, or Postgres does not start.
                """),
        Setting(
            "watchdog_timeout", \.watchdogTimeout, .wholeSeconds(.seconds(2)...(.seconds(52))), in: .failover,
            change: .nodeRestart,
            help: """
                How long the guard may stand still before watchdog_device resets the machine. The cluster's \
                lease_duration must be at least 2s longer, and another second for each 8s of this.
                """),
        Setting(
            "synchronous_mode", \.synchronousMode, .choice, in: .failover, change: .shared,
            help: """
                Which acknowledged commits survive a failover. 'off': asynchronous replication; the \
                reachable standby with the most WAL is promoted, and a commit that only the lost primary had \
                is lost. 'quorum': none is lost, because a commit returns only when a failover is sure to \
                find it on a synchronous standby; when too few standbys answer for sync_drop the primary \
                goes on without them, and until they are back there is no automatic failover. \
                'quorum_strict': then commits wait instead. 'auto': 'off' until three data members of the \
                primary region are valid, and 'quorum' from then on.
                """),
        Setting(
            "maximum_lag_on_failover", \.maximumLagOnFailover, .size(0...(1 << 40)), in: .failover,
            change: .shared,
            help: """
                In mode 'off': a standby whose replication lag behind the primary's last known LSN is above \
                this is not promoted automatically.
                """),
        Setting(
            "maximum_replay_time", \.maximumReplayTime,
            SettingKind<Duration>.duration(.seconds(1)...(.seconds(86_400))).orOff, in: .failover,
            change: .shared,
            help: """
                A standby is not ready when the WAL that it holds would take longer than this to replay, and \
                has for half a minute. It is still promoted if no other member can write sooner.
                """),
        Setting(
            "drain_timeout", \.drainTimeout, .duration(.zero...(.seconds(300))), in: .failover,
            change: .reload,
            help: """
                How long a switchover lets running transactions finish before it terminates their sessions. \
                New clients wait meanwhile. The primary's value applies: set it alike on all members.
                """),
        Setting(
            "stop_timeout", \.stopTimeout, .duration(.seconds(1)...(.seconds(3600))), in: .failover,
            change: .reload,
            help: """
                How long a planned stop of Postgres may take before it is killed. A primary without a \
                successor, a rewind and an upgrade also wait for a shutdown checkpoint that still writes.
                """),
        Setting(
            "cold_start_wait", \.coldStartWait, .duration(.zero...(.seconds(3600))), in: .failover,
            change: .reload,
            help: """
                In mode 'off', after all nodes were down: how long to wait for the last primary before a \
                standby, which may have less WAL, is promoted.
                """),
        Setting(
            "sync_drop", \.syncDrop, .duration(.seconds(1)...(.seconds(3600))), in: .failover,
            change: .reload,
            help: """
                In mode 'quorum': how long commits wait when too few synchronous standbys answer, before the \
                primary goes on without those that do not. The primary's value applies: set it alike on all \
                members.
                """),
        Setting(
            "synchronous_regions", \.synchronousRegions, .names("region"), in: .failover, change: .reload,
            example: "ams",
            help: """
                Other regions whose members are synchronous standbys too, besides those of the primary \
                region. A failover then needs at least half of all these members: while such a region is \
                unreachable, failover may be impossible until it is back or taken out here. Without effect \
                in mode 'off'. All standbys there stream from the primary, whatever cascade says. The \
                primary's value applies: set it alike on all members.
                """),
        Setting(
            "dead_member_removal", \.deadMemberRemoval,
            SettingKind<Duration>.duration(.seconds(60)...(.seconds(365 * 86_400))).orOff, in: .failover,
            change: .reload,
            help: """
                How long a member may be unreachable before it is removed as by 'matriarch member remove', \
                with its replication slots. A voter is removed only if the remaining voters tolerate another \
                failure, which takes three, and two of them may become primary. The time counts at the \
                earliest from the primary's election. The primary's value applies: set it alike on all \
                members.
                """),
        Setting(
            "hang_timeout", \.hangTimeout, .duration(.seconds(5)...(.seconds(3600))), in: .failover,
            change: .reload,
            help: """
                How long the WAL disk may complete no write, or Postgres answer no connection, before the \
                member counts as hung. Raise it above the longest pause that your storage recovers from.
                """),
        Setting(
            "hang_failover", \.hangFailover, .choice, in: .failover, change: .reload,
            help: """
                In mode 'off': whether a primary whose Postgres or disk hangs is fenced and a standby is \
                promoted, though the newest commits, up to maximum_lag_on_failover, may be lost. 'off' only \
                raises an alarm. In the quorum modes nothing can be lost, and it is always done. The \
                primary's value applies: set it alike on all members.
                """),
        Setting(
            "cascade", \.cascade, .choice, in: .failover, change: .reload,
            help: """
                Cascading replication. With 'region', one standby of each other region streams from the \
                primary and the others there stream from it, so that the WAL crosses the distance once. \
                'off': all standbys stream from the primary. The primary's value applies: set it alike on \
                all members.
                """),
    ]
}
