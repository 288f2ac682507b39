# `promtool test rules` runs this (tests/system/monitoring/test_monitoring.py): which queues are
# stalled, which hold dead letters, and which have a job that hangs or a key that is stuck.
rule_files: [../../monitoring/alerts.yml]
evaluation_interval: 1m

tests:
  # Node a leads, and node b is far behind it.
  - interval: 1m
    input_series:
      - {series: 'insi_raft_is_leader{job="insi",instance="a"}', values: "1x30"}
      - {series: 'insi_raft_is_leader{job="insi",instance="b"}', values: "0x30"}
      - {series: 'insi_raft_has_leader{job="insi",instance="b"}', values: "1x30"}
      # Its last lease ends in minute 2. Pushes continue.
      - series: 'insi_queue_oldest_seconds{job="insi",instance="a",scope="s",queue="stalled"}'
        values: "0+60x30"
      - series: 'insi_queue_items{job="insi",instance="a",scope="s",queue="stalled",state="ready"}'
        values: "5+1x30"
      - series: 'insi_queue_items{job="insi",instance="a",scope="s",queue="stalled",state="leased"}'
        values: "1x2 0x27"
      - series: 'insi_queue_paused{job="insi",instance="a",scope="s",queue="stalled"}'
        values: "0x30"
      # Consumers are at work on each of these.
      - series: 'insi_queue_oldest_seconds{job="insi",instance="a",scope="s",queue="empty"}'
        values: "0x30"
      - series: 'insi_queue_oldest_seconds{job="insi",instance="a",scope="s",queue="long jobs"}'
        values: "0+60x30"
      - series: 'insi_queue_items{job="insi",instance="a",scope="s",queue="long jobs",state="leased"}'
        values: "1x30"
      - series: 'insi_queue_oldest_seconds{job="insi",instance="a",scope="s",queue="backlog"}'
        values: "0+60x30"
      - series: 'insi_queue_items{job="insi",instance="a",scope="s",queue="backlog",state="ready"}'
        values: "900-10x30"
      - series: 'insi_queue_oldest_seconds{job="insi",instance="a",scope="s",queue="outrun"}'
        values: "600+30x30"
      - series: 'insi_queue_items{job="insi",instance="a",scope="s",queue="outrun",state="ready"}'
        values: "900+10x30"
      - series: 'insi_queue_oldest_seconds{job="insi",instance="b",scope="s",queue="old numbers"}'
        values: "0+60x30"
      # It is resumed in minute 15, and nobody comes.
      - series: 'insi_queue_oldest_seconds{job="insi",instance="a",scope="s",queue="paused"}'
        values: "0+60x30"
      - series: 'insi_queue_paused{job="insi",instance="a",scope="s",queue="paused"}'
        values: "1x14 0x15"
      # Two queues share this one for dead letters, which are retried in minute 25.
      - series: 'insi_queue_oldest_seconds{job="insi",instance="a",scope="s",queue="failed"}'
        values: "0+60x24 0x5"
      - series: 'insi_queue_dead_letters{job="insi",instance="a",scope="s",queue="empty",dead="failed"}'
        values: "3x24 0x5"
      - series: 'insi_queue_dead_letters{job="insi",instance="a",scope="s",queue="backlog",dead="failed"}'
        values: "3x24 0x5"
      - series: 'insi_queue_dead_letters{job="insi",instance="b",scope="s",queue="backlog",dead="failed"}'
        values: "7x30"
    promql_expr_test:
      - expr: ALERTS{alertname="InsiQueueStalled"}
        eval_time: 10m
        exp_samples: []
      - expr: count by (queue, dead) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{queue="stalled"}', value: 1}
          - {labels: '{queue="paused"}', value: 1}
    alert_rule_test:
      - eval_time: 20m
        alertname: InsiQueueStalled
        exp_alerts:
          - exp_labels: {severity: warning, job: insi, scope: s, queue: stalled}
            exp_annotations:
              runbook_url: file:///usr/share/doc/insi/docs/operations/runbook.md#nobody-works-on-a-queue
              summary: Nobody works on the queue stalled of INSI
              description: >-
                Its first item has waited for 20m 0s. Its scope is s. See "Nobody works on a queue"
                in docs/operations/runbook.md.
      - eval_time: 20m
        alertname: InsiDeadLetters
        exp_alerts:
          - exp_labels: {severity: warning, job: insi, scope: s, dead: failed}
            exp_annotations:
              runbook_url: file:///usr/share/doc/insi/docs/operations/runbook.md#dead-letters
              summary: The queue failed of INSI holds 3 dead letters
              description: Its scope is s. See "Dead letters" in docs/operations/runbook.md.

  # The leader a dies in minute 20, and the next scrape shows that b has taken over. Node c is cut
  # off. The alerts do not end in between, so nobody is called twice.
  - interval: 1m
    input_series:
      - {series: 'insi_raft_is_leader{job="insi",instance="a"}', values: "1x19 stale"}
      - {series: 'insi_raft_has_leader{job="insi",instance="a"}', values: "1x19 stale"}
      - {series: 'insi_raft_is_leader{job="insi",instance="b"}', values: "0x20 1x2"}
      - {series: 'insi_raft_has_leader{job="insi",instance="b"}', values: "1x22"}
      - {series: 'insi_raft_is_leader{job="insi",instance="c"}', values: "0x22"}
      - {series: 'insi_raft_has_leader{job="insi",instance="c"}', values: "0x22"}
      - series: 'insi_queue_oldest_seconds{job="insi",instance="a",scope="s",queue="q"}'
        values: "0+60x19 stale"
      - series: 'insi_queue_dead_letters{job="insi",instance="a",scope="s",queue="q",dead="d"}'
        values: "3x19 stale"
      - series: 'insi_queue_oldest_seconds{job="insi",instance="b",scope="s",queue="q"}'
        values: "0+60x22"
      - series: 'insi_queue_dead_letters{job="insi",instance="b",scope="s",queue="q",dead="d"}'
        values: "3x22"
      - series: 'insi_queue_oldest_seconds{job="insi",instance="c",scope="s",queue="old"}'
        values: "0+60x22"
      - series: 'insi_queue_dead_letters{job="insi",instance="c",scope="s",queue="old",dead="e"}'
        values: "3x22"
    promql_expr_test:
      - expr: sum by (queue, dead) (sum_over_time(ALERTS{scope="s",alertstate="firing"}[4m30s]))
        eval_time: 22m
        exp_samples:
          - {labels: '{queue="q"}', value: 5}
          - {labels: '{dead="d"}', value: 5}
      - expr: ALERTS{scope="s",alertstate="pending"}
        eval_time: 20m
        exp_samples: []

  # One job hangs until minute 80. Other jobs take half an hour each. Node c is cut off, so it still
  # has a lease that was settled long ago.
  - interval: 1m
    input_series:
      - {series: 'insi_raft_is_leader{job="insi",instance="a"}', values: "1x90"}
      - {series: 'insi_raft_is_leader{job="insi",instance="c"}', values: "0x90"}
      - {series: 'insi_raft_has_leader{job="insi",instance="c"}', values: "0x90"}
      - series: 'insi_queue_held_seconds{job="insi",instance="a",scope="s",queue="hung"}'
        values: "0+60x79 0x10"
      - series: 'insi_queue_held_seconds{job="insi",instance="a",scope="s",queue="slow"}'
        values: "0+60x29 0+60x29 0+60x30"
      - series: 'insi_queue_held_seconds{job="insi",instance="c",scope="s",queue="old"}'
        values: "0+60x90"
    alert_rule_test:
      - {eval_time: 60m, alertname: InsiJobHangs, exp_alerts: []}
      - eval_time: 70m
        alertname: InsiJobHangs
        exp_alerts:
          - exp_labels: {severity: warning, job: insi, scope: s, queue: hung}
            exp_annotations:
              runbook_url: file:///usr/share/doc/insi/docs/operations/runbook.md#a-job-does-not-end
              summary: A job of the queue hung of INSI does not end
              description: >-
                A consumer has held it for 1h 10m 0s. Its scope is s. See "A job does not end" in
                docs/operations/runbook.md.
      - {eval_time: 86m, alertname: InsiJobHangs, exp_alerts: []}

  # One key is stuck for 75 minutes. Node b is behind, and still shows a key that has moved on.
  - interval: 1m
    input_series:
      - {series: 'insi_raft_is_leader{job="insi",instance="a"}', values: "1x90"}
      - {series: 'insi_raft_is_leader{job="insi",instance="b"}', values: "0x90"}
      - {series: 'insi_raft_has_leader{job="insi",instance="b"}', values: "1x90"}
      - series: 'insi_queue_oldest_blocked_seconds{job="insi",instance="a",scope="s",queue="stuck"}'
        values: "0+60x75 0x14"
      - series: 'insi_queue_oldest_blocked_seconds{job="insi",instance="a",scope="s",queue="busy"}'
        values: "900x90"
      - series: 'insi_queue_oldest_blocked_seconds{job="insi",instance="b",scope="s",queue="busy"}'
        values: "0+60x90"
      - series: 'insi_queue_oldest_blocked_seconds{job="insi",instance="a",scope="s",queue="paused"}'
        values: "0+60x90"
      - series: 'insi_queue_paused{job="insi",instance="a",scope="s",queue="paused"}'
        values: "1x90"
    alert_rule_test:
      - {eval_time: 60m, alertname: InsiOrderKeyStuck, exp_alerts: []}
      - eval_time: 70m
        alertname: InsiOrderKeyStuck
        exp_alerts:
          - exp_labels: {severity: warning, job: insi, scope: s, queue: stuck}
            exp_annotations:
              runbook_url: file:///usr/share/doc/insi/docs/operations/runbook.md#an-order-key-is-stuck
              summary: An order key of the queue stuck of INSI is stuck
              description: >-
                A job has been blocked for 1h 10m 0s. Its scope is s. See "An order key is stuck" in
                docs/operations/runbook.md.
      - {eval_time: 77m, alertname: InsiOrderKeyStuck, exp_alerts: []}

  # The tenant "full" is more than a sixteenth above its quota, which is raised in minute 20. The
  # tenant "near" is just below that. test_step_alerts.py has the series of a real node.
  - interval: 1m
    input_series:
      - {series: 'insi_raft_is_leader{job="insi",instance="a"}', values: "1x21"}
      - series: 'insi_scope_limit_bytes{job="insi",instance="a",scope="full",limit="queue_bytes"}'
        values: "1600x19 3200x1"
      - series: 'insi_scope_used_bytes{job="insi",instance="a",scope="full",limit="queue_bytes"}'
        values: "1701x21"
      - series: 'insi_scope_limit_bytes{job="insi",instance="a",scope="near",limit="queue_bytes"}'
        values: "1600x21"
      - series: 'insi_scope_used_bytes{job="insi",instance="a",scope="near",limit="queue_bytes"}'
        values: "1700x21"
      - series: 'insi_queue_items{job="insi",instance="a",scope="near",queue="orders",state="delayed"}'
        values: "9x21"
      - series: 'insi_queue_items{job="insi",instance="a",scope="full",queue="orders",state="delayed"}'
        values: "9x21"
      - series: 'insi_queue_completed_total{job="insi",instance="a",scope="full",queue="orders"}'
        values: "7x21"
      - series: 'insi_queue_items{job="insi",instance="a",scope="full",queue="drains",state="delayed"}'
        values: "9x21"
      - series: 'insi_queue_completed_total{job="insi",instance="a",scope="full",queue="drains"}'
        values: "7+1x21"
      - series: 'insi_queue_items{job="insi",instance="a",scope="full",queue="paused",state="delayed"}'
        values: "9x21"
      - series: 'insi_queue_paused{job="insi",instance="a",scope="full",queue="paused"}'
        values: "1x21"
      - series: 'insi_queue_items{job="insi",instance="a",scope="full",queue="plain",state="delayed"}'
        values: "0x21"
    alert_rule_test:
      - {eval_time: 9m, alertname: InsiQueueCrowded, exp_alerts: []}
      - eval_time: 19m
        alertname: InsiQueueCrowded
        exp_alerts:
          - exp_labels: {severity: warning, job: insi, scope: full, queue: orders}
            exp_annotations:
              runbook_url: file:///usr/share/doc/insi/docs/operations/runbook.md#waiting-jobs-fill-a-quota
              summary: The queue orders of INSI is out of quota, and completes no jobs
              description: >-
                9 of its jobs wait. Its scope is full. See "Waiting jobs fill a quota" in
                docs/operations/runbook.md.
      - {eval_time: 20m, alertname: InsiQueueCrowded, exp_alerts: []}

  # One queue deletes jobs until minute 20. Another did so long ago, and a third holds dead letters.
  - interval: 1m
    input_series:
      - series: 'insi_queue_discarded_total{job="insi",instance="a",scope="s",queue="billing"}'
        values: "0+5x20 100x20"
      - series: 'insi_queue_discarded_total{job="insi",instance="a",scope="s",queue="calm"}'
        values: "7x40"
      - series: 'insi_queue_discarded_total{job="insi",instance="a",scope="s",queue="d"}'
        values: "0+5x40"
      - series: 'insi_queue_dead_letters{job="insi",instance="a",scope="s",queue="q",dead="d"}'
        values: "0x40"
    alert_rule_test:
      - eval_time: 15m
        alertname: InsiJobsDiscarded
        exp_alerts:
          - exp_labels: {severity: warning, job: insi, scope: s, queue: billing}
            exp_annotations:
              runbook_url: file:///usr/share/doc/insi/docs/operations/runbook.md#jobs-expire-and-are-deleted
              summary: The queue billing of INSI deletes jobs that nobody took in time
              description: >-
                It has expire_after, and no dead-letter queue. Its scope is s. See
                "Jobs expire and are deleted" in docs/operations/runbook.md.
      - {eval_time: 35m, alertname: InsiJobsDiscarded, exp_alerts: []}

  # A queue gets expire_after in minute 20, and deletes its backlog before its first sample. Another
  # cluster, which deleted jobs long ago, is scraped from that minute on.
  - interval: 1m
    input_series:
      - series: 'insi_queue_discarded_total{job="insi",instance="a",scope="s",queue="billing"}'
        values: "_x20 900x20"
      - series: 'insi_queue_discarded_total{job="insi",instance="a",scope="s",queue="calm"}'
        values: "7x40"
      - series: 'insi_queue_discarded_items_total{job="insi",instance="a"}'
        values: "7x19 907x20"
      - series: 'insi_queue_discarded_total{job="other",instance="b",scope="s",queue="calm"}'
        values: "_x20 7x20"
      - series: 'insi_queue_discarded_items_total{job="other",instance="b"}'
        values: "_x20 7x20"
    alert_rule_test:
      - eval_time: 23m
        alertname: InsiJobsDiscarded
        exp_alerts:
          - exp_labels: {severity: warning, job: insi, scope: s, queue: billing}
            exp_annotations:
              runbook_url: file:///usr/share/doc/insi/docs/operations/runbook.md#jobs-expire-and-are-deleted
              summary: The queue billing of INSI deletes jobs that nobody took in time
              description: >-
                It has expire_after, and no dead-letter queue. Its scope is s. See
                "Jobs expire and are deleted" in docs/operations/runbook.md.
      - {eval_time: 35m, alertname: InsiJobsDiscarded, exp_alerts: []}

  # Each queue has a backlog, and no lease at any scrape. "spaced" gets a job every 15 minutes.
  # "deserted" may deliver again from minute 15 on, as may "rested" after a pause_for, but nobody
  # comes. "unused" has never reached its limit.
  - interval: 1m
    input_series:
      - {series: 'insi_raft_is_leader{job="insi",instance="a"}', values: "1x30"}
      - series: 'insi_queue_oldest_seconds{job="insi",instance="a",scope="s",queue="spaced"}'
        values: "3600+60x30"
      - series: 'insi_queue_resumes_in_seconds{job="insi",instance="a",scope="s",queue="spaced"}'
        values: "840-60x14 840-60x14 840"
      - series: 'insi_queue_oldest_seconds{job="insi",instance="a",scope="s",queue="deserted"}'
        values: "3600+60x30"
      - series: 'insi_queue_resumes_in_seconds{job="insi",instance="a",scope="s",queue="deserted"}'
        values: "900-60x14 0x15"
      - series: 'insi_queue_oldest_seconds{job="insi",instance="a",scope="s",queue="rested"}'
        values: "3600+60x30"
      - series: 'insi_queue_resumes_in_seconds{job="insi",instance="a",scope="s",queue="rested"}'
        values: "900-60x14 0 stale"
      - series: 'insi_queue_oldest_seconds{job="insi",instance="a",scope="s",queue="unused"}'
        values: "0+60x30"
      - series: 'insi_queue_resumes_in_seconds{job="insi",instance="a",scope="s",queue="unused"}'
        values: "0x30"
    promql_expr_test:
      - expr: count by (queue) (ALERTS{alertname="InsiQueueStalled",alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{queue="deserted"}', value: 1}
          - {labels: '{queue="rested"}', value: 1}
          - {labels: '{queue="unused"}', value: 1}
    alert_rule_test:
      - eval_time: 20m
        alertname: InsiQueueStalled
        exp_alerts:
          - exp_labels: {severity: warning, job: insi, scope: s, queue: unused}
            exp_annotations:
              runbook_url: file:///usr/share/doc/insi/docs/operations/runbook.md#nobody-works-on-a-queue
              summary: Nobody works on the queue unused of INSI
              description: >-
                Its first item has waited for 20m 0s. Its scope is s. See "Nobody works on a queue"
                in docs/operations/runbook.md.

  # A batch of the scope s is deleted after 26 hours. Node b is behind, and still shows one of t.
  - interval: 1m
    input_series:
      - {series: 'insi_raft_is_leader{job="insi",instance="a"}', values: "1x190"}
      - {series: 'insi_raft_is_leader{job="insi",instance="b"}', values: "0x190"}
      - {series: 'insi_raft_has_leader{job="insi",instance="b"}', values: "1x190"}
      - series: 'insi_batch_oldest_ended_seconds{job="insi",instance="a",scope="s"}'
        values: "82800+60x179 stale"
      - series: 'insi_batch_oldest_ended_seconds{job="insi",instance="a",scope="t"}'
        values: "0x190"
      - series: 'insi_batch_oldest_ended_seconds{job="insi",instance="b",scope="t"}'
        values: "82800+60x190"
    alert_rule_test:
      - {eval_time: 60m, alertname: InsiBatchNotDeleted, exp_alerts: []}
      - eval_time: 120m
        alertname: InsiBatchNotDeleted
        exp_alerts:
          - exp_labels: {severity: warning, job: insi, scope: s}
            exp_annotations:
              runbook_url: file:///usr/share/doc/insi/docs/operations/runbook.md#a-batch-was-not-deleted
              summary: A batch of INSI ended 1d 1h 0m 0s ago, and still exists
              description: >-
                Its final job may not have run. Its scope is s. See "A batch was not deleted" in
                docs/operations/runbook.md.
      - {eval_time: 181m, alertname: InsiBatchNotDeleted, exp_alerts: []}

  # Queues are left out for half an hour, and later for two hours. Node b then falls behind.
  - interval: 5m
    input_series:
      - {series: 'insi_queues_unmonitored{job="insi",instance="a"}', values: "20x6 0 20x24 0x3"}
      - {series: 'insi_queues_unmonitored{job="insi",instance="b"}', values: "20x6 0 20x28"}
    alert_rule_test:
      - {eval_time: 90m, alertname: InsiQueuesUnmonitored, exp_alerts: []}
      - eval_time: 110m
        alertname: InsiQueuesUnmonitored
        exp_alerts:
          - exp_labels: {severity: warning, job: insi}
            exp_annotations:
              runbook_url: file:///usr/share/doc/insi/docs/operations/runbook.md#the-alerts-miss-some-queues
              summary: The alerts of INSI cannot see 20 queues
              description: See "The alerts miss some queues" in docs/operations/runbook.md.
      - {eval_time: 170m, alertname: InsiQueuesUnmonitored, exp_alerts: []}
