# Each alert has its entry in docs/monitoring.md "Alerts".
groups:
  - name: kvnode
    rules:
      - alert: KvnodeDown
        expr: up{job=~"kvnode.*"} == 0
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          runbook: docs/monitoring.md#kvnodedown

      - alert: KvnodeQuorumLost
        expr: max by (job) (kvnode_partitions_without_quorum) > 0
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: "A node of {{ $labels.job }} sees no quorum for {{ $value }} partitions"
          runbook: docs/monitoring.md#kvnodequorumlost

      - alert: KvnodeMemberDown
        expr: max by (job) (kvnode_members{state="down"}) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "A node of {{ $labels.job }} has {{ $value }} members as down"
          runbook: docs/monitoring.md#kvnodememberdown

      - alert: KvnodeNotReady
        expr: kvnode_ready == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} runs, but is not ready"
          runbook: docs/monitoring.md#kvnodenotready

      - alert: KvnodeRequestsFailing
        expr: >-
          sum by (job) (rate(kvnode_requests_total{outcome=~"unavailable|indeterminate|overloaded"}[5m]))
          / sum by (job) (rate(kvnode_requests_total[5m])) > 0.01
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.job }} fail"
          runbook: docs/monitoring.md#kvnoderequestsfailing

      - alert: KvnodeSlowRequests
        expr: histogram_quantile(0.99, rate(kvnode_request_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "p99 at {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          runbook: docs/monitoring.md#kvnodeslowrequests

      - alert: KvnodeSlowCommits
        expr: histogram_quantile(0.99, rate(kvnode_commit_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "p99 of commits at {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          runbook: docs/monitoring.md#kvnodeslowcommits

      - alert: KvnodeDiskFilling
        expr: >-
          kvnode_disk_free_bytes < 512 * 1024 * 1024
          or kvnode_disk_free_bytes < 2 * kvnode_disk_headroom_bytes
          or predict_linear(kvnode_disk_free_bytes[1h], 4 * 3600) < kvnode_disk_headroom_bytes
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full, or will be within four hours"
          runbook: docs/monitoring.md#kvnodediskfilling

      - alert: KvnodeRefusesWrites
        expr: kvnode_writable == 0
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} takes no new writes"
          runbook: docs/monitoring.md#kvnoderefuseswrites

      - alert: KvnodeDamagedRows
        expr: increase(kvnode_damaged_rows_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has read rows that fail their checksum"
          runbook: docs/monitoring.md#kvnodedamagedrows

      - alert: KvnodeHintsOld
        expr: kvnode_hints_age_seconds > 1800
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has kept a hint for {{ $value | humanizeDuration }}"
          runbook: docs/monitoring.md#kvnodehintsold

      - alert: KvnodeRepairLate
        expr: kvnode_repair_age_seconds > 3600
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has not compared a partition for {{ $value | humanizeDuration }}"
          runbook: docs/monitoring.md#kvnoderepairlate

      - alert: KvnodeMoveStuck
        expr: >-
          max by (job) (kvnode_moving_partitions) > 0
          and sum by (job) (rate(kvnode_move_received_bytes_total[5m])) == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} are to move, and no data flows"
          runbook: docs/monitoring.md#kvnodemovestuck

      - alert: KvnodeClockSkew
        expr: max by (job) (kvnode_clock_skew_seconds) > 2
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The clocks of {{ $labels.job }} are {{ $value | humanizeDuration }} apart"
          runbook: docs/monitoring.md#kvnodeclockskew

      - alert: KvnodeVersionsDiffer
        expr: count by (job) (count by (job, version) (kvnode_info)) > 1
        for: 2h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} runs {{ $value }} versions"
          runbook: docs/monitoring.md#kvnodeversionsdiffer

      - alert: KvnodeLoginsRefused
        expr: sum by (job, instance) (rate(kvnode_refused_logins_total[5m])) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps refusing keys or passwords"
          runbook: docs/monitoring.md#kvnodeloginsrefused
