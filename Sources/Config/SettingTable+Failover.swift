/// The settings of leases, failover and switchover.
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
            "lease_expiry", \.leaseExpiry, .choice, in: .failover, change: .shared, since: "0.5",
            help: """
                What happens to a primary that loses contact with a majority of the voters, and so cannot \
                renew its lease (see lease_duration). With 'stop', Postgres is killed. With 'suspend', \
                Postgres is paused for up to 20s. If no other member was promoted in that time, Postgres \
                continues and all sessions survive. 'suspend' applies only while commits wait for a \
                synchronous standby. A primary that replicates asynchronously, or that has a \
                watchdog_device, is always killed, as with 'stop'. Clusters that were created before release \
                0.5 use 'stop'.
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
                machine. The cluster's lease_duration must be at least watchdog_timeout plus 2s, plus \
                another 1s for every full 8s of watchdog_timeout. For example, a timeout of 8s needs a lease \
                of 11s.
                """),
        Setting(
            "synchronous_mode", \.synchronousMode, .choice, in: .failover, change: .shared,
            help: """
                Controls whether a failover can lose acknowledged commits. With 'off', replication is \
                asynchronous. A failover promotes the reachable standby with the most WAL, and commits that \
                only the old primary had are lost. With 'quorum', no acknowledged commit is lost, because \
                each commit waits until enough synchronous standbys have it. If too few standbys respond for \
                longer than sync_drop, the primary stops waiting for them. There is then no automatic \
                failover until those standbys are back. 'quorum_strict' is like 'quorum', but the primary \
                never stops waiting, so commits block until the standbys are back. 'auto' behaves like 'off' \
                until three data members in the primary region have valid data, and like 'quorum' from then \
                on.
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
                A limit on a standby's replay backlog: the estimated time that it needs to replay the WAL \
                that it has already received. If the estimate stays above this limit for 30 seconds, the \
                standby is reported as not ready. A failover prefers a standby that is ready. A standby \
                above the limit is still promoted if no other member could accept writes sooner.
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
                How long a planned shutdown of Postgres may take before Postgres is killed. In three cases, \
                the agent waits longer as long as the shutdown checkpoint makes progress. The cases are: \
                before pg_rewind, during an upgrade, and when a primary stops without another member taking \
                over.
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
                the primary region. A failover must find every acknowledged commit before it promotes a \
                standby. To do so, it must reach at least half of the members, counted over the primary \
                region and these regions together. An unreachable region can therefore block failover, until \
                the region is back or you remove it from this setting. All standbys in these regions stream \
                directly from the primary, regardless of the setting cascade. This setting has no effect \
                when synchronous_mode is 'off'. The cluster uses the value on the current primary, so set \
                the same value on all members.
                """),
        Setting(
            "dead_member_removal", \.deadMemberRemoval,
            SettingKind<Duration>.duration(.seconds(60)...(.seconds(365 * 86_400))).orOff, in: .failover,
            change: .reload,
            help: """
                How long a member may be unreachable before it is removed automatically, together with its \
                replication slots, as if by 'matriarch member remove'. The time starts again from zero \
                whenever a new primary is elected. A member without a vote is always removed after this \
                time. A voter is removed only if the cluster can survive another failure afterwards. That \
                requires three reachable voters, of which two can become the primary. The cluster uses the \
                value on the current primary, so set the same value on all members.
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
                Whether to fail over when the primary's Postgres or disk hangs and synchronous_mode is \
                'off'. With 'on', the hung primary is stopped (fenced) and a standby is promoted. The newest \
                commits may then be lost, up to maximum_lag_on_failover. With 'off', Matriarch only raises \
                an alarm. When synchronous_mode is 'quorum' or 'quorum_strict', no commits can be lost, so a \
                hung primary is always replaced. The cluster uses the value on the current primary, so set \
                the same value on all members.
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
