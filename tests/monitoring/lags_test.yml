# As alerts_test.yml, for members that lack few entries. Only a leader reports a peer's lag.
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
