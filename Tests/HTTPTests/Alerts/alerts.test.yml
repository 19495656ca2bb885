# promtool test rules: each alert fires for what it is made for, and not in a healthy cluster.
rule_files: [../../../etc/prometheus/alerts.yml]
evaluation_interval: 15s
tests:
  - name: a healthy cluster, with a failover of one minute in the middle, is quiet about the role
    interval: 15s
    input_series:
      - {series: 'matriarch_writable{cluster="main",node="pg1",instance="a"}', values: '1x20 0x200'}
      - {series: 'matriarch_writable{cluster="main",node="pg2",instance="b"}', values: '0x20 0 1x199'}
      - {series: 'matriarch_problem{cluster="main",node="pg3",kind="no-quorum",member="pg3",severity="alarm"}', values: '_x22 1x198'}
      - {series: 'matriarch_up{cluster="main",node="pg1",instance="a"}', values: '1x220'}
      - {series: 'matriarch_quorum_margin{cluster="main",node="pg1",instance="a"}', values: '1x220'}
      - {series: 'matriarch_voters{cluster="main",node="pg1",instance="a"}', values: '3x220'}
      - {series: 'matriarch_takeovers_total{cluster="main",node="pg2",cause="switchover"}', values: '0x20 1x200'}
    alert_rule_test:
      - {eval_time: 5m45s, alertname: MatriarchNoWrites}
      - {eval_time: 10m, alertname: MatriarchTwoPrimaries}
      - {eval_time: 30m, alertname: MatriarchNextLossStopsWrites}
      - {eval_time: 30m, alertname: MatriarchRestless}
      - {eval_time: 30m, alertname: MatriarchAgentHangs}

  - name: a standby cluster takes no writes, and must stream
    interval: 15s
    input_series:
      - {series: 'matriarch_writable{cluster="site",node="a"}', values: '0x80'}
      - {series: 'matriarch_source_following{cluster="site",node="a"}', values: '1x40 0x39'}
      - {series: 'matriarch_problem{cluster="site",node="a",kind="source-fails",severity="alarm"}', values: '_x41 1x38'}
    alert_rule_test:
      - {eval_time: 9m, alertname: MatriarchSourceLost}
      - {eval_time: 19m, alertname: MatriarchNoWrites}
      - eval_time: 19m
        alertname: MatriarchSourceLost
        exp_alerts:
          - exp_labels: {severity: warning, cluster: site}
            exp_annotations:
              summary: "Standby cluster site does not stream from its source"
              description: "`matriarch status` on any of its nodes says why."

  - name: what calls a person
    interval: 15s
    input_series:
      - {series: 'matriarch_writable{cluster="lost",node="a"}', values: '1 0x40'}
      - {series: 'matriarch_writable{cluster="lost",node="b"}', values: '0x41'}
      - {series: 'matriarch_problem{cluster="lost",node="a",kind="no-writes",severity="alarm"}', values: '_ 1x40'}
      - {series: 'matriarch_writable{cluster="twice",node="a"}', values: '1x41'}
      - {series: 'matriarch_writable{cluster="twice",node="b"}', values: '1x41'}
      - {series: 'matriarch_up{cluster="lost",node="a"}', values: '0x41'}
    alert_rule_test:
      - eval_time: 2m
        alertname: MatriarchNoWrites
        exp_alerts:
          - exp_labels: {severity: critical, cluster: lost}
            exp_annotations:
              summary: "No writable primary in cluster lost"
              description: "`matriarch explain` on any of its nodes says why, and what to do."
      - eval_time: 5m
        alertname: MatriarchTwoPrimaries
        exp_alerts:
          - exp_labels: {severity: critical, cluster: twice}
            exp_annotations:
              summary: "More than one node of cluster twice says that it takes writes"
              description: "Either two clusters have the same name, or this is a split brain: stop one of the primaries."
      - eval_time: 2m
        alertname: MatriarchAgentHangs
        exp_alerts:
          - exp_labels: {severity: critical, cluster: lost, node: a}
            exp_annotations:
              summary: "The agent of a hangs, although it answers scrapes"
              description: "Restart matriarchd there; Postgres is not touched as long as the lease lasts."

  - name: what has to be mended today
    interval: 1m
    input_series:
      - {series: 'matriarch_quorum_margin{cluster="main",node="pg1"}', values: '0x40'}
      - {series: 'matriarch_voters{cluster="main",node="pg1"}', values: '3x40'}
      - {series: 'matriarch_quorum_margin{cluster="lone",node="only"}', values: '0x40'}
      - {series: 'matriarch_voters{cluster="lone",node="only"}', values: '1x40'}
      - {series: 'matriarch_problem{cluster="main",node="pg1",kind="member-state",member="pg3",severity="warning"}', values: '1x40'}
      - {series: 'matriarch_problem{cluster="main",node="pg1",kind="not-ready",member="pg2",part="tls",severity="alarm"}', values: '1x40'}
      - {series: 'matriarch_problem{cluster="main",node="pg1",kind="lag",member="pg2",severity="warning"}', values: '1x40'}
      - {series: 'matriarch_member_lag_bytes{cluster="main",node="pg1",member="pg2"}', values: '134217728x40'}
      - {series: 'matriarch_takeovers_total{cluster="main",node="pg1",cause="leader-lost"}', values: '0+1x40'}
      - {series: 'pg_replication_slots_pg_wal_lsn_diff{slot_name="feed",server="s"}', values: '21474836480x40'}
      - {series: 'pg_replication_slots_active{slot_name="feed",server="s"}', values: '0x40'}
    alert_rule_test:
      - eval_time: 20m
        alertname: MatriarchNextLossStopsWrites
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main}
            exp_annotations:
              summary: "Cluster main loses its majority if one more voter fails"
              description: "Bring back the members that `matriarch status` shows as unreachable."
      - eval_time: 20m
        alertname: MatriarchMemberMissing
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main, member: pg3}
            exp_annotations:
              summary: "pg3 is away, or does not work as it should"
              description: "`matriarch status` says what it does; `matriarch member remove` if it never comes back."
      - eval_time: 20m
        alertname: MatriarchMemberNotReady
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main, member: pg2}
            exp_annotations:
              summary: "pg2 refuses new clients, or would fail in a failover"
              description: "`matriarch checks` has Postgres' error and the remedy."
      - eval_time: 20m
        alertname: MatriarchStandbyFarBehind
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main, member: pg2}
            exp_annotations:
              summary: "pg2 is 128MiB behind"
              description: "With this replication lag it takes over late or not at all. Check its long queries, its disk and the network."
      - eval_time: 20m
        alertname: MatriarchRestless
        exp_alerts:
          - exp_labels: {severity: warning, cluster: main}
            exp_annotations:
              summary: "The primary keeps changing in cluster main"
              description: "`matriarch events` has the cause of each change."
      - eval_time: 20m
        alertname: MatriarchSlotKeepsLog
        exp_alerts:
          - exp_labels: {severity: warning, slot_name: feed, server: s}
            exp_annotations:
              summary: "Slot feed keeps 20GiB of WAL, and is inactive"
              description: "Start its consumer, or drop it: select pg_drop_replication_slot('feed')."

  - name: all machines of a cluster are lost, and those of another work
    interval: 15s
    input_series:
      - {series: 'matriarch_writable{cluster="gone",node="a"}', values: '1x20 stale _x60'}
      - {series: 'matriarch_writable{cluster="main",node="b"}', values: '1x81'}
    alert_rule_test:
      - {eval_time: 4m, alertname: MatriarchSilent}
      - eval_time: 10m
        alertname: MatriarchSilent
        exp_alerts:
          - exp_labels: {severity: critical, cluster: gone}
            exp_annotations:
              summary: "No node of cluster gone answers scrapes any more"
              description: "Check its machines and the network: systemctl status matriarchd."

  - name: a lost member is one alert, and a delayed standby none
    interval: 1m
    input_series:
      - {series: 'matriarch_problem{cluster="main",node="a",kind="member-lost",member="b",severity="alarm"}', values: '1x20'}
      - {series: 'matriarch_problem{cluster="main",node="a",kind="kept-behind",member="c",severity="note"}', values: '1x20'}
      - {series: 'matriarch_member_serving{cluster="main",node="a",member="b"}', values: '0x20'}
      - {series: 'matriarch_member_lag_bytes{cluster="main",node="a",member="b"}', values: '1000000000x20'}
      - {series: 'matriarch_member_lag_bytes{cluster="main",node="a",member="c"}', values: '1000000000x20'}
    alert_rule_test:
      - {eval_time: 15m, alertname: MatriarchMemberMissing}
      - {eval_time: 15m, alertname: MatriarchStandbyFarBehind}
      - eval_time: 15m
        alertname: MatriarchAlarm
        exp_alerts:
          - exp_labels: {severity: critical, cluster: main, kind: member-lost, member: b}
            exp_annotations:
              summary: "Cluster main has the alarm member-lost b"
              description: "`matriarch alarms` has the cause and the remedy."
