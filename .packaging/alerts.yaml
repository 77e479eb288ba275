# Prometheus rules for guesthand. docs/operating/monitoring.md says what to do about each.
#
# The rules use the label handler, because job is Prometheus' own. increase() misses what happened before the first
# scrape of a series, such as stalls right after a start. So a young series counts with its whole value.
groups:
  - name: guesthand
    rules:
      - alert: GuesthandDown
        expr: up{job="guesthand"} == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
      - alert: GuesthandBrokerAway
        expr: guesthand_queue_up == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "the broker of queue {{ $labels.queue }} does not answer {{ $labels.instance }}"
      - alert: GuesthandDatabase
        expr: guesthand_database_healthy == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "database {{ $labels.database }} is lost or slow for {{ $labels.instance }}; guesthand status names the cause"
      - alert: GuesthandQueueStuck
        expr: guesthand_queue_stuck == 1
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "messages of queue {{ $labels.queue }} do not get on at {{ $labels.instance }}; guesthand status names the cause"
      - alert: GuesthandQueueOld
        expr: max by (queue) (guesthand_queue_oldest_seconds) > 900
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "the oldest unfinished message of queue {{ $labels.queue }} is {{ $value | humanizeDuration }} old"
      - alert: GuesthandQueueGrowing
        expr: max by (queue) (guesthand_queue_depth - guesthand_queue_delayed) > 1000 and max by (queue) (deriv(guesthand_queue_depth[30m])) > 0
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "queue {{ $labels.queue }} has grown for half an hour: {{ $value }} messages"
      - alert: GuesthandDeadLetters
        expr: |
          sum by (queue, handler) (
            guesthand_dead_letters_total > 0 unless last_over_time(guesthand_dead_letters_total[1h] offset 15m)
              or increase(guesthand_dead_letters_total[15m])
          ) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value | humanize }} messages of {{ $labels.handler }} on queue {{ $labels.queue }} became dead letters"
      - alert: GuesthandFailing
        expr: |
          sum by (queue, handler) (rate(guesthand_runs_total{outcome=~"retry|retry-after|permanent"}[10m]))
            / sum by (queue, handler) (rate(guesthand_runs_total[10m])) > 0.2
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the runs of {{ $labels.handler }} on queue {{ $labels.queue }} fail"
      - alert: GuesthandStalls
        expr: |
          sum by (queue, handler) (
            guesthand_runs_total{outcome="stalled"} > 0 unless last_over_time(guesthand_runs_total{outcome="stalled"}[1h] offset 30m)
              or increase(guesthand_runs_total{outcome="stalled"}[30m])
          ) > 3
        labels: { severity: page }
        annotations:
          summary: "workers die, or lose their leases, on {{ $labels.handler }} of queue {{ $labels.queue }}"
      - alert: GuesthandLeasesLost
        expr: sum by (queue, instance) (increase(guesthand_lease_lost_total[15m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} lost leases of queue {{ $labels.queue }}: is it short of CPU, or the broker slow?"
      - alert: GuesthandSettleErrors
        expr: sum by (queue, instance) (increase(guesthand_settle_errors_total[15m])) > 0
        labels: { severity: page }
        annotations:
          summary: "the broker refused settlements of queue {{ $labels.queue }}; those messages run again"
      - alert: GuesthandReloadRefused
        expr: |
          guesthand_reloads_total{result="error"} > 0 unless last_over_time(guesthand_reloads_total{result="error"}[1h] offset 15m)
            or increase(guesthand_reloads_total{result="error"}[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "a new version of {{ $labels.handler }} was refused on {{ $labels.instance }}; an older one keeps serving, if there is one"
      - alert: GuesthandHandlerBroken
        expr: guesthand_handler_info{state="broken"} == 1
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.handler }} cannot be loaded on {{ $labels.instance }}; its messages wait"
      - alert: GuesthandLedgerDrops
        expr: increase(guesthand_ledger_dropped_total[15m]) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} could not record {{ $value | humanize }} runs: is its disk full or slow?"
