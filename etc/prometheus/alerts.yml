# Alerts for Prometheus. What each metric says: docs/operate/metrics.md. Tested by `promtool test rules`.
# matriarch_problem is the agents' own list, so a cause raises one alert and its consequences none. The other rules
# compare nodes, or look further ahead than an alarm does.
groups:
  - name: matriarch
    rules:
      # Calls a person now.
      - alert: MatriarchAlarm
        # The kinds that are left out have rules of their own below.
        expr: >-
          max by (cluster, kind, member) (matriarch_problem{severity="alarm",
          kind!~"no-writes|no-quorum|not-ready|source-fails|disk-read-only|disk-filling|verify-fails|(archive|backup)-.*"})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} has the alarm {{ $labels.kind }} {{ $labels.member }}"
          description: "`matriarch alarms` has the cause and the remedy."

      - alert: MatriarchDiskReadOnly
        expr: max by (cluster) (matriarch_problem{kind="disk-read-only"})
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} refuses writes, because its disks are nearly full"
          description: "Enlarge the disks, or drop data. `matriarch events` says what takes the space."

      - alert: MatriarchNoWrites
        # A node that is cut off has lost its quorum while the others write.
        expr: >-
          max by (cluster) (matriarch_problem{kind=~"no-writes|no-quorum"})
          unless max by (cluster) (matriarch_writable == 1 or matriarch_source_following == 1)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No writable primary in cluster {{ $labels.cluster }}"
          description: "`matriarch explain` on any of its nodes says why, and what to do."

      # Of a cluster that is gone altogether there is nothing to compare.
      - alert: MatriarchSilent
        expr: max by (cluster) (last_over_time(matriarch_writable[6h])) unless max by (cluster) (matriarch_writable)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node of cluster {{ $labels.cluster }} answers scrapes any more"
          description: "Check its machines and the network: systemctl status matriarchd."

      - alert: MatriarchTwoPrimaries
        expr: sum by (cluster) (matriarch_writable) > 1
        # Scrapes of one failover may fall before and after it.
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "More than one node of cluster {{ $labels.cluster }} says that it takes writes"
          description: "Either two clusters have the same name, or this is a split brain: stop one of the primaries."

      - alert: MatriarchAgentHangs
        expr: matriarch_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The agent of {{ $labels.node }} hangs, although it answers scrapes"
          description: "Restart matriarchd there; Postgres is not touched as long as the lease lasts."

      # Redundancy is gone: mend it today.
      - alert: MatriarchNextLossStopsWrites
        expr: max by (cluster) (matriarch_quorum_margin) == 0 and max by (cluster) (matriarch_voters) > 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.cluster }} loses its majority if one more voter fails"
          description: "Bring back the members that `matriarch status` shows as unreachable."

      - alert: MatriarchSourceLost
        expr: max by (cluster) (matriarch_problem{kind="source-fails"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Standby cluster {{ $labels.cluster }} does not stream from its source"
          description: "`matriarch status` on any of its nodes says why."

      - alert: MatriarchMemberMissing
        expr: max by (cluster, member) (matriarch_problem{severity="warning", kind=~"member-(lost|down|state)"})
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} is away, or does not work as it should"
          description: "`matriarch status` says what it does; `matriarch member remove` if it never comes back."

      - alert: MatriarchMemberNotReady
        expr: max by (cluster, member) (matriarch_problem{kind="not-ready"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} refuses new clients, or would fail in a failover"
          description: "`matriarch checks` has Postgres' error and the remedy."

      - alert: MatriarchStandbyFarBehind
        expr: max by (cluster, member) (matriarch_member_lag_bytes) and on (cluster, member) matriarch_problem{kind="lag"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} is {{ $value | humanize1024 }}B behind"
          description: "With this replication lag it takes over late or not at all. Check its long queries, its disk and the network."

      - alert: MatriarchCheckFails
        expr: >-
          matriarch_check_passing == 0 and on (cluster, node)
          label_replace(matriarch_problem{kind="check-fails"}, "node", "$1", "member", "(.*)")
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Check {{ $labels.check }} of {{ $labels.node }} does not pass"
          description: "http://{{ $labels.instance }}/flycheck/{{ $labels.check }} shows the failing line."

      - alert: MatriarchDiskFilling
        expr: >-
          matriarch_disk_used_ratio and on (cluster, node)
          label_replace(matriarch_problem{kind="disk-filling"}, "node", "$1", "member", "(.*)")
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A disk of {{ $labels.node }} is {{ $value | humanizePercentage }} full"
          description: "Writes stop at disk_read_only_at. `matriarch events` says what grows."

      - alert: MatriarchDiskAlmostFull
        expr: matriarch_wal_free_bytes < 2 * 1024 * 1024 * 1024
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} has {{ $value | humanize1024 }}B left for its WAL"
          description: "Writes stop when the disk is full. Look for replication slots that retain WAL: MatriarchSlotKeepsLog."

      - alert: MatriarchSlotKeepsLog
        expr: pg_replication_slots_pg_wal_lsn_diff > 10 * 1024 * 1024 * 1024 and pg_replication_slots_active == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Slot {{ $labels.slot_name }} keeps {{ $value | humanize1024 }}B of WAL, and is inactive"
          description: "Start its consumer, or drop it: select pg_drop_replication_slot('{{ $labels.slot_name }}')."

      # Backups.
      - alert: MatriarchArchiveFails
        expr: max by (cluster) (matriarch_problem{kind="archive-fails"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "WAL of cluster {{ $labels.cluster }} does not reach the archive"
          description: "New writes cannot be restored, and pg_wal grows. `matriarch doctor` has the error."

      - alert: MatriarchArchiveGap
        expr: max by (cluster) (matriarch_problem{kind="archive-gap"})
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "The WAL archive of cluster {{ $labels.cluster }} has a gap after the newest backup"
          description: "No restore reaches the present until a new backup is complete: `matriarch backup list`."

      - alert: MatriarchBackupFails
        expr: max by (cluster) (matriarch_problem{kind="backup-fails"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Backups of cluster {{ $labels.cluster }} fail"
          description: "`matriarch doctor` has the error. The primary keeps trying."

      - alert: MatriarchBackupOld
        expr: max by (cluster) (matriarch_problem{kind="backup-old"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The newest backup of cluster {{ $labels.cluster }} is older than its schedule allows"
          description: "`matriarch backup list`, then `matriarch backup create`."

      - alert: MatriarchBackupDamaged
        expr: max by (cluster) (matriarch_problem{kind="backup-damaged"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The newest backup of cluster {{ $labels.cluster }} holds damaged pages"
          description: "Repair what `matriarch checks` names, then run `matriarch backup create`."

      - alert: MatriarchRestoreTestFailed
        expr: max by (cluster) (matriarch_problem{kind="verify-fails"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The last restore test of cluster {{ $labels.cluster }} failed"
          description: "`matriarch backup list` says why. Take a full backup, then run `matriarch backup verify`."

      # Worth a look.
      - alert: MatriarchRestless
        expr: sum by (cluster) (increase(matriarch_takeovers_total[1h])) > 3
        labels: {severity: warning}
        annotations:
          summary: "The primary keeps changing in cluster {{ $labels.cluster }}"
          description: "`matriarch events` has the cause of each change."

      - alert: MatriarchForgottenPause
        expr: max by (cluster) (matriarch_problem{kind="paused"})
        for: 12h
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.cluster }} has been paused for half a day: there is no automatic failover"
          description: "`matriarch resume`"
