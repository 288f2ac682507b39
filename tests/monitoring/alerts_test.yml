# `promtool test rules` runs this (tests/system/monitoring/test_monitoring.py): node a is well, and
# node b has everything that alerts are about. Node c was full only for a moment.
rule_files: [../../monitoring/alerts.yml]
evaluation_interval: 1m

tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="insi",instance="a"}', values: "1x30"}
      - {series: 'up{job="insi",instance="b"}', values: "0x30"}
      - {series: 'insi_raft_has_leader{instance="a"}', values: "1x30"}
      - {series: 'insi_raft_has_leader{instance="b"}', values: "0x30"}
      - {series: 'insi_raft_is_learner{instance="a"}', values: "0x30"}
      - {series: 'insi_raft_is_learner{instance="b"}', values: "1x30"}
      - {series: 'insi_raft_is_learner{instance="c"}', values: "0x10 1x12 0x6"}
      - {series: 'insi_raft_leader_changes_total{instance="a"}', values: "7x30"}
      - {series: 'insi_raft_leader_changes_total{instance="b"}', values: "0+1x30"}
      - {series: 'insi_peer_lag_entries{instance="b",peer="a"}', values: "3x30"}
      - {series: 'insi_peer_lag_entries{instance="a",peer="b"}', values: "20000x30"}
      - {series: 'insi_worker_lag_entries{instance="a",worker="storage"}', values: "3x30"}
      - {series: 'insi_worker_lag_entries{instance="b",worker="storage"}', values: "20000x30"}
      - {series: 'insi_process_restarts_total{instance="a",process="events"}', values: "5x30"}
      - {series: 'insi_process_restarts_total{instance="b",process="events"}', values: "0+1x30"}
      - {series: 'insi_log_fsync_duration_seconds_bucket{instance="a",le="0.1"}', values: "0+100x30"}
      - {series: 'insi_log_fsync_duration_seconds_bucket{instance="a",le="0.25"}', values: "0+100x30"}
      - {series: 'insi_log_fsync_duration_seconds_bucket{instance="a",le="+Inf"}', values: "0+100x30"}
      - {series: 'insi_log_fsync_duration_seconds_bucket{instance="b",le="0.1"}', values: "0+90x30"}
      - {series: 'insi_log_fsync_duration_seconds_bucket{instance="b",le="0.25"}', values: "0+100x30"}
      - {series: 'insi_log_fsync_duration_seconds_bucket{instance="b",le="+Inf"}', values: "0+100x30"}
      - {series: 'insi_http_requests_total{instance="a",route="/set",status="200"}', values: "0+1000x30"}
      - {series: 'insi_http_requests_total{instance="a",route="/set",status="503"}', values: "0+5x30"}
      - {series: 'insi_http_requests_total{instance="a",route="/readyz",status="503"}', values: "0+60x30"}
      - {series: 'insi_http_requests_total{instance="b",route="/set",status="200"}', values: "0+1000x30"}
      - {series: 'insi_http_requests_total{instance="b",route="/set",status="507"}', values: "0+50x30"}
      - {series: 'insi_disk_free_bytes{instance="a"}', values: "20e9x30"}
      - {series: 'insi_disk_size_bytes{instance="a"}', values: "100e9x30"}
      - {series: 'insi_disk_free_bytes{instance="b"}', values: "10e9x30"}
      - {series: 'insi_disk_size_bytes{instance="b"}', values: "100e9x30"}
      - {series: 'insi_cache_used_bytes{instance="a"}', values: "100x30"}
      - {series: 'insi_cache_spare_bytes{instance="a"}', values: "20x30"}
      - {series: 'insi_cache_limit_bytes{instance="a"}', values: "100x30"}
      - {series: 'insi_cache_unevictable_bytes{instance="a"}', values: "50x30"}
      - {series: 'insi_cache_unevictable_bytes{instance="b"}', values: "51x30"}
      - {series: 'insi_cache_used_bytes{instance="b"}', values: "95x30"}
      - {series: 'insi_cache_spare_bytes{instance="b"}', values: "0x30"}
      - {series: 'insi_cache_limit_bytes{instance="b"}', values: "100x30"}
      - {series: 'insi_queue_dead_items_total{job="insi",instance="a"}', values: "0+1x30"}
      - {series: 'insi_shared_refusals_total{instance="a",bound="writes"}', values: "7x30"}
      - {series: 'insi_shared_refusals_total{instance="b",bound="writes"}', values: "0x15 1x14"}
      - {series: 'insi_shared_refusals_total{instance="a",bound="rate_limiters"}', values: "0+9x30"}
      - {series: 'insi_shared_refusals_total{instance="b",bound="cache"}', values: "0+9x30"}
      - {series: 'insi_shared_refusals_total{instance="b",bound="subscribers"}', values: "0+9x30"}
      - {series: 'insi_shared_refusals_total{instance="c",bound="cache"}', values: "0x12 1x17"}
      - {series: 'insi_shared_refusals_total{instance="c",bound="subscribers"}', values: "0x12 1x17"}
      - {series: 'insi_subscribers{instance="a"}', values: "80x30"}
      - {series: 'insi_subscribers_limit{instance="a"}', values: "100x30"}
      - {series: 'insi_watchers{instance="a"}', values: "5x30"}
      - {series: 'insi_subscribers{instance="b"}', values: "75x30"}
      - {series: 'insi_watchers{instance="b"}', values: "20x30"}
      - {series: 'insi_map_on_disk{instance="a",worker="storage"}', values: "1x30"}
      - {series: 'insi_map_on_disk{instance="a",worker="cacheq"}', values: "0x17 1 1 1 1 0x8"}
      - {series: 'insi_map_on_disk{instance="b",worker="cacheq"}', values: "1x30"}
      - {series: 'insi_subscribers_limit{instance="b"}', values: "100x30"}
      - {series: 'insi_certificate_expiry_timestamp_seconds{instance="a"}', values: "2e6x30"}
      - {series: 'insi_certificate_expiry_timestamp_seconds{instance="b"}', values: "2e6x30"}
      - {series: 'insi_peer_certificate_expiry_timestamp_seconds{instance="b"}', values: "1e6x30"}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="InsiItemsDie"}', value: 1}
          - {labels: '{alertname="InsiMemberLags",instance="a"}', value: 1}
          - {labels: '{alertname="InsiNodeDown",instance="b"}', value: 1}
          - {labels: '{alertname="InsiNodeStaysLearner",instance="b"}', value: 1}
          - {labels: '{alertname="InsiNoLeader",instance="b"}', value: 1}
          - {labels: '{alertname="InsiLeaderChanges",instance="b"}', value: 1}
          - {labels: '{alertname="InsiWorkerLags",instance="b"}', value: 1}
          - {labels: '{alertname="InsiProcessRestarts",instance="b"}', value: 1}
          - {labels: '{alertname="InsiSlowDisk",instance="b"}', value: 1}
          - {labels: '{alertname="InsiRequestsFail",instance="b"}', value: 1}
          - {labels: '{alertname="InsiDiskFills",instance="b"}', value: 1}
          - {labels: '{alertname="InsiMapOnDisk",instance="b"}', value: 1}
          - {labels: '{alertname="InsiCacheFills",instance="b"}', value: 1}
          - {labels: '{alertname="InsiCacheMostlyUnevictable",instance="b"}', value: 1}
          - {labels: '{alertname="InsiSharedBoundRefuses",instance="b"}', value: 1}
          - {labels: '{alertname="InsiSubscribersAtLimit",instance="b"}', value: 1}
          - {labels: '{alertname="InsiCacheFills",instance="c"}', value: 1}
          - {labels: '{alertname="InsiSubscribersAtLimit",instance="c"}', value: 1}
          - {labels: '{alertname="InsiCertificateExpires",instance="b"}', value: 1}
