# As alerts_test.yml, for members that lack few entries, and for leaders that commit none. Only a
# leader reports a peer's lag.
rule_files: [../../monitoring/alerts.yml]
evaluation_interval: 1m

tests:
  # The disk of a follower hangs from minute 3 to minute 15. Leader a has two writes a second, and
  # the labels of the chart. Leader b has a single write. Both followers of c hang.
  - interval: 1m
    input_series:
      - series: 'insi_raft_commit_index{job="insi",namespace="n",service="s",instance="a",pod="p",container="insi",endpoint="admin"}'
        values: "500+120x20"
      - series: 'insi_peer_lag_entries{job="insi",namespace="n",service="s",instance="a",pod="p",container="insi",endpoint="admin",peer="hangs"}'
        values: "0x2 120+120x11 0x5"
      - series: 'insi_peer_lag_entries{job="insi",namespace="n",service="s",instance="a",pod="p",container="insi",endpoint="admin",peer="works"}'
        values: "1x20"
      - {series: 'insi_raft_commit_index{instance="b"}', values: "500x2 501x17"}
      - {series: 'insi_peer_lag_entries{instance="b",peer="hangs"}', values: "0x2 1x11 0x5"}
      - {series: 'insi_raft_commit_index{instance="c"}', values: "500x20"}
      - {series: 'insi_peer_lag_entries{instance="c",peer="hangs"}', values: "0x2 1x11 0x5"}
    promql_expr_test:
      - expr: &firing count by (instance, peer) (ALERTS{alertname="InsiMemberLags",alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{instance="a",peer="hangs"}', value: 1}
          - &b {labels: '{instance="b",peer="hangs"}', value: 1}
          - {labels: '{instance="c",peer="hangs"}', value: 1}
      - {expr: *firing, eval_time: 15m}

  # In an idle cluster, b takes over from a. It knows of no entry that the hanging follower has.
  - interval: 1m
    input_series:
      - {series: 'insi_raft_commit_index{instance="a"}', values: "500x3 501x16"}
      - {series: 'insi_peer_lag_entries{instance="a",peer="hangs"}', values: "1x3 stale"}
      - {series: 'insi_raft_commit_index{instance="b"}', values: "500x3 501x16"}
      - {series: 'insi_peer_lag_entries{instance="b",peer="hangs"}', values: "_x4 501x16"}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: [*b]}
      - {expr: *firing, eval_time: 20m, exp_samples: [*b]}

  # Healthy clusters.
  - interval: 1m
    input_series:
      - {series: 'insi_raft_commit_index{instance="idle"}', values: "500x20"}
      - {series: 'insi_peer_lag_entries{instance="idle",peer="p"}', values: "0x20"}
      # The follower is always a little behind, or a whole minute.
      - {series: 'insi_raft_commit_index{instance="busy"}', values: "0+6000x20"}
      - {series: 'insi_peer_lag_entries{instance="busy",peer="p"}', values: "30x20"}
      - {series: 'insi_peer_lag_entries{instance="busy",peer="q"}', values: "6000x20"}
      # Each scrape meets the only write of its minute.
      - {series: 'insi_raft_commit_index{instance="cron"}', values: "500+1x20"}
      - {series: 'insi_peer_lag_entries{instance="cron",peer="p"}', values: "1x20"}
      - {series: 'insi_raft_commit_index{instance="bursts"}', values: "0x3 50000x3 100000x3 150000x8"}
      - series: 'insi_peer_lag_entries{instance="bursts",peer="p"}'
        values: "0x3 40000 20000 900 0 40000 20000 900 0 40000 20000 900 0x5"
      # A follower's machine reboots for five minutes.
      - {series: 'insi_raft_commit_index{instance="reboot"}', values: "500+120x20"}
      - {series: 'insi_peer_lag_entries{instance="reboot",peer="p"}', values: "0x4 120+120x4 0x10"}
      # The leader restarts, which resets its gauge, and leads again before a follower is back.
      - {series: 'insi_raft_commit_index{instance="restart"}', values: "500x4 0 501x14"}
      - {series: 'insi_peer_lag_entries{instance="restart",peer="p"}', values: "0x5 501x3 0x10"}
      - {series: 'insi_raft_commit_index{instance="elected"}', values: "500x4 501x15"}
      - {series: 'insi_peer_lag_entries{instance="elected",peer="p"}', values: "_x5 501x2 0x12"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 20m}

  # From minute 3 to minute 10, leader a commits nothing. Its clients give up after one write, and
  # those of leader b keep trying. Node c only follows, with a disk that hangs.
  - interval: 1m
    input_series:
      - {series: 'insi_raft_is_leader{instance="a"}', values: "1x15"}
      - {series: 'insi_raft_last_index{instance="a"}', values: "500x2 501x12"}
      - {series: 'insi_raft_commit_index{instance="a"}', values: "500x9 501x5"}
      - {series: 'insi_raft_is_leader{instance="b"}', values: "1x15"}
      - {series: 'insi_raft_last_index{instance="b"}', values: "0+100x15"}
      - {series: 'insi_raft_commit_index{instance="b"}', values: "0 100 200x7 1000+100x5"}
      - {series: 'insi_raft_is_leader{instance="c"}', values: "0x15"}
      - {series: 'insi_raft_last_index{instance="c"}', values: "0+100x15"}
      - {series: 'insi_raft_commit_index{instance="c"}', values: "0x15"}
    promql_expr_test:
      - expr: &stalls count by (instance, severity) (ALERTS{alertname="InsiWritesStall",alertstate="firing"})
        eval_time: 5m
      - expr: *stalls
        eval_time: 6m
        exp_samples:
          - {labels: '{instance="a",severity="critical"}', value: 1}
          - {labels: '{instance="b",severity="critical"}', value: 1}
      - {expr: *stalls, eval_time: 10m}

  # Leaders that commit.
  - interval: 1m
    input_series:
      - {series: 'insi_raft_is_leader{instance="idle"}', values: "1x20"}
      - {series: 'insi_raft_last_index{instance="idle"}', values: "500x20"}
      - {series: 'insi_raft_commit_index{instance="idle"}', values: "500x20"}
      # Each scrape meets writes in flight.
      - {series: 'insi_raft_is_leader{instance="busy"}', values: "1x20"}
      - {series: 'insi_raft_last_index{instance="busy"}', values: "900+6000x20"}
      - {series: 'insi_raft_commit_index{instance="busy"}', values: "0+6000x20"}
      # Restarts reset both gauges, and a scrape meets each new leader before its first commit.
      - {series: 'insi_raft_is_leader{instance="restarts"}', values: "1x3 1 1 0 _ 1 1x12"}
      - {series: 'insi_raft_last_index{instance="restarts"}', values: "500x3 501 501 0 _ 502 502x12"}
      - {series: 'insi_raft_commit_index{instance="restarts"}', values: "500x3 0 501 0 _ 0 502x12"}
      # Another leader has overridden the end of this log, and then hands over.
      - {series: 'insi_raft_is_leader{instance="cut"}', values: "0x4 1x15"}
      - {series: 'insi_raft_last_index{instance="cut"}', values: "900x4 502x15"}
      - {series: 'insi_raft_commit_index{instance="cut"}', values: "500x4 502x15"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 20m}
