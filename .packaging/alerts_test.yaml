# promtool test rules .packaging/alerts_test.yaml
# The series have the labels that a scrape gives them. They lack guesthand_status_problems, as those of hosts before 0.8.0 do.
# host/alerts_test.go tries the rules on a real Prometheus, and host/command/internal/e2e/oncall on the series of running hosts.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: 'guesthand_dead_letters_total{queue="q", job="guesthand", exported_job="orders", handler="orders", instance="a"}'
        values: "0x20 1x20"
      - series: 'guesthand_queue_up{queue="q", instance="a"}'
        values: "1x20 0x20"
      - series: 'guesthand_runs_total{queue="q", job="guesthand", exported_job="orders", handler="orders", outcome="success"}'
        values: "0+6x40"
      - series: 'guesthand_runs_total{queue="q", job="guesthand", exported_job="orders", handler="orders", outcome="retry"}'
        values: "0+4x40"
    alert_rule_test:
      - eval_time: 20m
        alertname: GuesthandDeadLetters
        exp_alerts: []
      - eval_time: 20m
        alertname: GuesthandBrokerAway
        exp_alerts: []
      - eval_time: 22m
        alertname: GuesthandDeadLetters
        exp_alerts:
          - exp_labels: { severity: ticket, queue: q, handler: orders }
            exp_annotations: { summary: "1 messages of orders on queue q became dead letters" }
      - eval_time: 25m
        alertname: GuesthandBrokerAway
        exp_alerts:
          - exp_labels: { severity: page, queue: q, instance: a }
            exp_annotations: { summary: "the broker of queue q does not answer a" }
      - eval_time: 30m
        alertname: GuesthandFailing
        exp_alerts:
          - exp_labels: { severity: ticket, queue: q, handler: orders }
            exp_annotations: { summary: "40% of the runs of orders on queue q fail" }
  # Dead letters before the first scrape fire once, and not for ever.
  - interval: 1m
    input_series:
      - series: 'guesthand_dead_letters_total{queue="q", job="guesthand", exported_job="orders", handler="orders", instance="a"}'
        values: "3x40"
      - series: 'guesthand_queue_stuck{queue="q", job="guesthand", instance="a"}'
        values: "1x40"
      - series: 'guesthand_database_healthy{database="main", instance="a"}'
        values: "1x10 0x30"
    alert_rule_test:
      - eval_time: 12m
        alertname: GuesthandDatabase
        exp_alerts: []
      - eval_time: 14m
        alertname: GuesthandDatabase
        exp_alerts:
          - exp_labels: { severity: page, database: main, instance: a }
            exp_annotations: { summary: "database main is lost or slow for a; guesthand status names the cause" }
      - eval_time: 1m
        alertname: GuesthandDeadLetters
        exp_alerts:
          - exp_labels: { severity: ticket, queue: q, handler: orders }
            exp_annotations: { summary: "3 messages of orders on queue q became dead letters" }
      - eval_time: 20m
        alertname: GuesthandDeadLetters
        exp_alerts: []
      - eval_time: 3m
        alertname: GuesthandQueueStuck
        exp_alerts:
          - exp_labels: { severity: page, queue: q, job: guesthand, instance: a }
            exp_annotations: { summary: "messages of queue q do not get on at a; guesthand status names the cause" }
  # Only ready messages that the runs do not keep up with are old, whether or not the broker reports an age.
  - interval: 1m
    input_series:
      - { series: 'guesthand_queue_depth{queue="slow", instance="a"}', values: "500x40" }
      - { series: 'guesthand_queue_delayed{queue="slow", instance="a"}', values: "0x40" }
      - { series: 'guesthand_queue_leased{queue="slow", instance="a"}', values: "0x40" }
      - { series: 'guesthand_runs_total{queue="slow", instance="a"}', values: "0+10x40" }
      - { series: 'guesthand_queue_depth{queue="busy", instance="a"}', values: "500x40" }
      - { series: 'guesthand_queue_delayed{queue="busy", instance="a"}', values: "0x40" }
      - { series: 'guesthand_queue_leased{queue="busy", instance="a"}', values: "0x40" }
      - { series: 'guesthand_runs_total{queue="busy", instance="a"}', values: "0+100x40" }
      - { series: 'guesthand_queue_depth{queue="sleeping", instance="a"}', values: "500x40" }
      - { series: 'guesthand_queue_delayed{queue="sleeping", instance="a"}', values: "500x40" }
      - { series: 'guesthand_queue_leased{queue="sleeping", instance="a"}', values: "0x40" }
      - { series: 'guesthand_runs_total{queue="sleeping", instance="a"}', values: "0x40" }
    alert_rule_test:
      - eval_time: 26m
        alertname: GuesthandQueueOld
        exp_alerts:
          - exp_labels: { severity: page, queue: slow }
            exp_annotations: { summary: "messages of queue slow have been ready for more than 15 minutes; 500 wait" }
  - interval: 1m
    input_series:
      - { series: 'guesthand_store_losing{store="results", place="b", instance="a"}', values: "1x20" }
      - { series: 'guesthand_store_losing{store="ledger", instance="a"}', values: "0x20" }
      - { series: 'guesthand_store_refused_total{store="merges", place="b", instance="a"}', values: "0+1x20" }
      - { series: 'guesthand_results_unkept{instance="a"}', values: "7x20" }
      - { series: 'guesthand_wrong_key{instance="a"}', values: "1x20" }
      - { series: 'guesthand_wrong_key{instance="b"}', values: "0x20" }
      - { series: 'guesthand_versions_differ{instance="a"}', values: "2x20" }
      - { series: 'guesthand_canary{handler="orders", instance="a"}', values: "1x1500" }
      - { series: 'guesthand_problems{kind="queue", instance="a"}', values: "1x20" }
      - { series: 'guesthand_problems{kind="eviction", instance="a"}', values: "1x20" }
      - { series: 'guesthand_problems{kind="webhook", instance="a"}', values: "1x20" }
      - { series: 'guesthand_problems{kind="restored", instance="a"}', values: "1x20" }
      - { series: 'guesthand_problems{kind="disk", instance="a"}', values: "1x20" }
      - { series: 'guesthand_problems{kind="paused", instance="a"}', values: "1x70" }
    alert_rule_test:
      - eval_time: 15m
        alertname: GuesthandStoreLosing
        exp_alerts:
          - exp_labels: { severity: ticket, store: results, place: b }
            exp_annotations: { summary: "the store of results is full, and drops or refuses entries; guesthand status names the remedy" }
      - eval_time: 15m
        alertname: GuesthandStoreRefusing
        exp_alerts:
          - exp_labels: { severity: page, store: merges, place: b }
            exp_annotations: { summary: "the store of merges is full, and work that needs it waits or fails" }
      - eval_time: 15m
        alertname: GuesthandResultsUnkept
        exp_alerts:
          - exp_labels: { severity: ticket, instance: a }
            exp_annotations: { summary: "the store has not taken 7 results, so only a has them" }
      - eval_time: 15m
        alertname: GuesthandWrongKey
        exp_alerts:
          - exp_labels: { severity: page, instance: a }
            exp_annotations: { summary: "a lacks a key with which the store was written; its messages wait" }
      - eval_time: 15m
        alertname: GuesthandVersionsDiffer
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations: { summary: "hosts serve different versions of 2 jobs" }
      - eval_time: 15m
        alertname: GuesthandWebhookRefused
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations: { summary: "a webhook has refused a signed event; guesthand status names the cause" }
      - eval_time: 15m
        alertname: GuesthandQueueFault
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations: { summary: "a queue has a fault at its broker; guesthand status names the remedy" }
      - eval_time: 15m
        alertname: GuesthandBrokerEvicts
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations: { summary: "a broker is set to delete data when it is full; guesthand status names it" }
      - eval_time: 15m
        alertname: GuesthandBrokerRestored
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations: { summary: "a broker has lost its latest data; guesthand status says from when" }
      - eval_time: 15m
        alertname: GuesthandDisk
        exp_alerts:
          - exp_labels: { severity: page, kind: disk, instance: a }
            exp_annotations: { summary: "the disk of a is full, or its ledger cannot write; guesthand status names the cause" }
      - eval_time: 61m
        alertname: GuesthandPaused
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations: { summary: "a queue or job has been paused for an hour; guesthand status names it" }
      - eval_time: 1441m
        alertname: GuesthandCanaryUndecided
        exp_alerts:
          - exp_labels: { severity: ticket, handler: orders }
            exp_annotations: { summary: "the canary of orders has run for a day" }
