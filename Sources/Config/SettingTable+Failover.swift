/// Declares the agent's settings that control failover, switchover and the primary's lease, with their help
/// texts.
extension Setting {
    static let failover = [
        Setting(
            "lease_duration", \.leaseDuration, .duration(.seconds(1)...(.seconds(60))), in: .failover,
            change: .shared,
            help: """
                How long a primary may accept writes without contact with a majority of the voters. This \
                time-limited permission is called the lease. If the primary stops responding, a failover \
                starts after about this time. A short lease needs a fast network: 'matriarchd \
                --check-config' prints the longest round-trip time that the lease allows.
                """),
        Setting(
            "lease_expiry", \.leaseExpiry, .choice, in: .failover, change: .shared,
            help: """
                What happens to a primary that loses contact with a majority of the voters, and so cannot \
                renew its lease (see lease_duration). With 'stop', Postgres is killed. With 'suspend', \
                Postgres is paused for up to 20s. If the primary renews its lease in that time and no other \
                member was promoted, Postgres continues and all sessions survive. If the time runs out or \
                another member is promoted, Postgres is killed. 'suspend' requires synchronous replication \
                and no watchdog_device; otherwise it acts like 'stop'.
                """),
        Setting(
            "heartbeat_interval", \.heartbeatInterval,
            SettingKind<Duration>.duration(.milliseconds(20)...(.seconds(20))).orUnset, in: .failover,
            change: .restart, default: "lease_duration / 10", example: "500ms",
            help: """
                How often the leader (normally the primary's agent) sends a heartbeat to the voters. \
                Heartbeats renew the lease, which allows the primary to accept writes. The primary keeps its \
                lease even if three heartbeats are lost.
                """),
        Setting(
            "watchdog_device", \.watchdogDevice, SettingKind<String>.path.orUnset, in: .failover,
            change: .nodeRestart, default: "no watchdog", example: "/dev/watchdog",
            help: """
                A Linux watchdog device. It resets this machine if matriarch-guard stops working while this \
                node is the primary. matriarch-guard is the process that stops Postgres when this node may \
                no longer be the primary. The agent's user must be able to write to the device; otherwise \
                Postgres does not start.
                """),
        Setting(
            "watchdog_timeout", \.watchdogTimeout, .wholeSeconds(.seconds(2)...(.seconds(52))), in: .failover,
            change: .nodeRestart,
            help: """
                How long the guard (matriarch-guard) may be unresponsive before watchdog_device resets the \
                machine. The cluster's lease_duration must be at least 2s longer than this timeout, so a \
                timeout of 3s needs a lease_duration of 5s or more. Add another 1s for every full 8s of the \
                timeout.
                """),
        Setting(
            "synchronous_mode", \.synchronousMode, .choice, in: .failover, change: .shared,
            help: """
                Controls whether a failover can lose acknowledged commits. With 'off', replication is \
                asynchronous, so a failover can lose the newest commits. With 'quorum_strict', a failover \
                loses none, because each commit waits until enough standbys have it. If too few standbys \
                respond, commits block until they are back. 'quorum' is the same, except that commits block \
                only for the time set by sync_drop. The primary then continues without those standbys, and \
                automatic failover is disabled until they are back. 'auto' becomes 'quorum' as soon as a \
                standby that could be promoted has caught up. Until then commits do not wait, and there is \
                no automatic failover.
                """),
        Setting(
            "maximum_lag_on_failover", \.maximumLagOnFailover, .size(0...(1 << 40)), in: .failover,
            change: .shared,
            help: """
                Limits the data loss in a failover when synchronous_mode is 'off'. A standby is not promoted \
                automatically if it lags behind the primary's last known LSN by more than this amount.
                """),
        Setting(
            "maximum_replay_time", \.maximumReplayTime,
            SettingKind<Duration>.duration(.seconds(1)...(.seconds(86_400))).orOff, in: .failover,
            change: .shared,
            help: """
                The longest time that a standby may need to replay the WAL that it has already received. If \
                the estimated time stays above this limit for 30 seconds, the standby is reported as not \
                ready. A failover prefers a standby that is ready, but promotes the slow standby if that is \
                the fastest way to accept writes again.
                """),
        Setting(
            "drain_timeout", \.drainTimeout, .duration(.zero...(.seconds(300))), in: .failover,
            change: .reload,
            help: """
                How long a switchover waits for open transactions to finish before it terminates their \
                sessions. New connections wait during this time. The cluster uses the value on the current \
                primary, so set the same value on all members.
                """),
        Setting(
            "stop_timeout", \.stopTimeout, .duration(.seconds(1)...(.seconds(3600))), in: .failover,
            change: .reload,
            help: """
                How long a planned shutdown of Postgres may take before Postgres is killed. Three kinds of \
                shutdown may take longer, for as long as the shutdown checkpoint makes progress: a shutdown \
                before pg_rewind, a shutdown during an upgrade, and the shutdown of a primary when no other \
                member takes over.
                """),
        Setting(
            "cold_start_wait", \.coldStartWait, .duration(.zero...(.seconds(3600))), in: .failover,
            change: .reload,
            help: """
                How long the cluster waits for its last primary to return after all nodes were down. After \
                this time it promotes a standby, which may have less WAL than that primary. Applies only \
                when synchronous_mode is 'off'.
                """),
        Setting(
            "sync_drop", \.syncDrop, .duration(.seconds(1)...(.seconds(3600))), in: .failover,
            change: .reload,
            help: """
                How long commits wait when too few synchronous standbys respond. After this time, the \
                primary continues without the unresponsive standbys. Applies only when synchronous_mode is \
                'quorum'. The cluster uses the value on the current primary, so set the same value on all \
                members.
                """),
        Setting(
            "synchronous_regions", \.synchronousRegions, .names("region"), in: .failover, change: .reload,
            example: "ams",
            help: """
                Additional regions whose members act as synchronous standbys, together with the members of \
                the primary region. An unreachable region can block failover, until the region is back or \
                you remove it from this setting. The reason is that a failover must reach at least half of \
                all these members to find every acknowledged commit. Standbys in these regions always stream \
                directly from the primary, even with cascade = 'region'. This setting has no effect when \
                synchronous_mode is 'off'. The cluster uses the value on the current primary, so set the \
                same value on all members.
                """),
        Setting(
            "dead_member_removal", \.deadMemberRemoval,
            SettingKind<Duration>.duration(.seconds(60)...(.seconds(365 * 86_400))).orOff, in: .failover,
            change: .reload,
            help: """
                How long a member may be unreachable before it is removed automatically, together with its \
                replication slots, as if by 'matriarch member remove'. The time starts again from zero \
                whenever a new primary is elected. No member is removed while the cluster is paused. A voter \
                is removed only if the cluster can survive another failure afterwards: at least three \
                reachable voters must remain, and two of them must be eligible for promotion. The cluster \
                uses the value on the current primary, so set the same value on all members.
                """),
        Setting(
            "hang_timeout", \.hangTimeout, .duration(.seconds(5)...(.seconds(3600))), in: .failover,
            change: .reload,
            help: """
                How long a member's WAL disk or Postgres may be unresponsive before the member is considered \
                hung. Unresponsive means that the disk completes no write, or that Postgres answers no \
                connection. Set this timeout higher than the longest stall that your storage can recover \
                from.
                """),
        Setting(
            "hang_failover", \.hangFailover, .choice, in: .failover, change: .reload,
            help: """
                Whether to fail over when the primary's Postgres or disk hangs and replication is \
                asynchronous. With 'on', the hung primary is stopped (fenced) and a standby is promoted. The \
                newest commits may then be lost, up to maximum_lag_on_failover. With 'off', Matriarch only \
                raises an alarm. When synchronous_mode is 'quorum' or 'quorum_strict', this setting is \
                ignored: Matriarch fails over even with 'off', because no acknowledged commits can be lost. \
                In any mode, a hung primary is not replaced if no other member can take over, if the cluster \
                is paused, or if earlier failovers did not fix the problem. The cluster uses the value on \
                the current primary, so set the same value on all members.
                """),
        Setting(
            "cascade", \.cascade, .choice, in: .failover, change: .reload,
            help: """
                Controls cascading replication. With 'region', only one standby in each non-primary region \
                streams from the primary. The other standbys in its region stream from that standby. The WAL \
                is then sent to each region only once. With 'off', all standbys stream directly from the \
                primary. The cluster uses the value on the current primary, so set the same value on all \
                members.
                """),
    ]
}
