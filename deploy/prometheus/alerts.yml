# Each alert has its entry in docs/troubleshooting.md. The links lead to the copy of the manual
# that Prometheus serves: docs/monitoring.md "Scrape three machines".
groups:
  - name: kvnode
    rules:
      - alert: KvnodeOutage
        expr: >-
          count by (job) (up{job=~"kvnode.*"})
          unless count by (job) (kvnode_ready == 1)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "None of the {{ $value }} nodes of {{ $labels.job }} serves"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#no-node-answers"

      - alert: KvnodeNoTargets
        expr: >-
          count by (job) (last_over_time(up{job=~"kvnode.*"}[6h])) unless count by (job) (up)
          or on () absent(up{job=~"kvnode.*"})
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus has no target for {{ or $labels.job \"any cluster\" }}"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#prometheus-has-no-targets"

      - alert: KvnodeDown
        expr: up{job=~"kvnode.*"} == 0
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#a-node-is-down"

      - alert: KvnodeQuorumLost
        expr: max by (job) (kvnode_partitions_without_quorum) > 0
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: "A node of {{ $labels.job }} sees no quorum for {{ $value }} partitions"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#too-few-replicas-answer"

      - alert: KvnodeCopiesMissing
        expr: max by (job) (kvnode_partitions_under_replicated) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} lack copies after a forced removal"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#copies-are-missing"

      - alert: KvnodeRackAtRisk
        expr: max by (job) (kvnode_partitions_in_one_rack) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The loss of one rack would cost {{ $value }} partitions of {{ $labels.job }} their quorum"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#one-rack-has-too-many-copies"

      - alert: KvnodeMemberDown
        expr: max by (job) (kvnode_members{state="down"}) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "A node of {{ $labels.job }} has {{ $value }} members as down"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#nodes-cannot-reach-each-other"

      - alert: KvnodeLinkDead
        expr: kvnode_link_dead == 1
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "No message of {{ $labels.peer }} gets to {{ $labels.instance }}"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#nodes-cannot-reach-each-other"

      - alert: KvnodeLinkSlow
        expr: kvnode_link_slow == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The answers of {{ $labels.peer }} to {{ $labels.instance }} are late"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#a-link-is-slow-or-loses-packets"

      - alert: KvnodeLinkLossy
        expr: kvnode_link_lossy == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Messages between {{ $labels.peer }} and {{ $labels.instance }} are lost"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#a-link-is-slow-or-loses-packets"

      - alert: KvnodeNotReady
        expr: kvnode_ready == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} runs, but is not ready"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#a-node-is-not-ready-or-does-not-vote"

      - alert: KvnodeRequestsFailing
        expr: >-
          sum by (job) (rate(kvnode_requests_total{outcome=~"unavailable|indeterminate|overloaded"}[5m]))
          / sum by (job) (rate(kvnode_requests_total[5m])) > 0.01
          or sum by (job) (rate(kvnode_dynamodb_errors_total{error=~"ServiceUnavailable|InternalServerError|ThrottlingException"}[5m]))
          / sum by (job) (rate(kvnode_commands_total{protocol="dynamodb"}[5m])) > 0.01
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.job }} fail"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#requests-are-slow-or-fail"

      - alert: KvnodeSlowRequests
        expr: histogram_quantile(0.99, rate(kvnode_request_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "p99 at {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#requests-are-slow-or-fail"

      - alert: KvnodeSlowCommits
        expr: histogram_quantile(0.99, rate(kvnode_commit_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "p99 of commits at {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#a-disk-is-slow"

      - alert: KvnodeDiskHangs
        expr: kvnode_disk_slow == 1
        for: 30s
        labels:
          severity: warning
        annotations:
          summary: "Requests wait for the disk of {{ $labels.instance }}"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#a-disk-is-slow"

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
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#a-disk-is-filling-or-full"

      - alert: KvnodeRefusesWrites
        expr: kvnode_writable == 0
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} takes no new writes"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#writes-fail-on-a-node-that-responds"

      - alert: KvnodeDamagedRows
        expr: increase(kvnode_damaged_rows_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has read rows that fail their checksum"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#rows-are-damaged"

      - alert: KvnodeHintsOld
        expr: kvnode_hints_age_seconds > 1800
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has kept a hint for {{ $value | humanizeDuration }}"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#hints-pile-up"

      - alert: KvnodeRepairLate
        expr: kvnode_repair_age_seconds > 3600
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has not compared a partition for {{ $value | humanizeDuration }}"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#repair-is-late"

      - alert: KvnodeMoveStuck
        expr: >-
          max by (job) (kvnode_moving_partitions) > 0
          and sum by (job) (rate(kvnode_move_received_bytes_total[5m])) == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} are to move, and no data flows"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#a-join-or-leave-does-not-finish"

      - alert: KvnodeClockSkew
        expr: max by (job) (kvnode_clock_skew_seconds) > 2
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The clocks of {{ $labels.job }} are {{ $value | humanizeDuration }} apart"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#clocks-differ"

      - alert: KvnodeClockWrong
        expr: kvnode_clock_error_seconds != 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#clocks-differ"

      - alert: KvnodeVersionsDiffer
        expr: count by (job) (count by (job, version) (kvnode_info)) > 1
        for: 2h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} runs {{ $value }} versions"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#versions-differ"

      - alert: KvnodeLoginsRefused
        expr: sum by (job, instance) (rate(kvnode_refused_logins_total[5m])) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps refusing keys or passwords"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#logins-are-refused"

      - alert: KvnodeCertificateEnding
        expr: >-
          kvnode_certificate_expiry_timestamp_seconds - time() < 21 * 86400
          unless kvnode_certificate_expiry_timestamp_seconds - time()
          > (kvnode_certificate_expiry_timestamp_seconds - kvnode_certificate_start_timestamp_seconds) / 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A certificate of the {{ $labels.of }} at {{ $labels.instance }} has {{ $value | humanizeDuration }} left"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#a-certificate-expires-or-a-reload-fails"

      - alert: KvnodeCertificateEnded
        expr: >-
          kvnode_certificate_expiry_timestamp_seconds{of="doors"} - time() < 86400
          unless kvnode_certificate_expiry_timestamp_seconds - time()
          > (kvnode_certificate_expiry_timestamp_seconds - kvnode_certificate_start_timestamp_seconds) / 10
        labels:
          severity: critical
        annotations:
          summary: "The certificate of {{ $labels.instance }} has ended, or ends within a day"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#a-certificate-expires-or-a-reload-fails"

      - alert: KvnodeReloadFailed
        expr: kvnode_key_reload_failed == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has not taken a key, a list or a certificate"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#a-certificate-expires-or-a-reload-fails"

      - alert: KvnodeWritesTooLarge
        expr: sum by (job) (increase(kvnode_oversized_writes_total[1h])) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} refuses writes that exceed max_pair_bytes: caches may serve old data"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#large-values-are-refused-or-a-cache-serves-old-ones"

      - alert: KvnodeBackupOld
        expr: time() - (max by (job) (kvnode_last_backup_timestamp_seconds) != 0) > 26 * 3600
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The last backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#the-last-backup-is-old"

      - alert: KvnodeCacheFull
        expr: max by (job, db) (avg_over_time(kvnode_cache_db_full[10m])) > 0.2
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Cache database {{ $labels.db }} of {{ $labels.job }} is over its budget, and refuses writes"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#a-cache-refuses-writes"

      - alert: KvnodeRestartLoop
        expr: last_over_time(kvnode_starts_total[30m]) - min_over_time(kvnode_starts_total[30m]) >= 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value }} times in half an hour"
          runbook: "{{ $externalURL }}/user/docs/troubleshooting.html#a-node-crashes-or-keeps-restarting"
