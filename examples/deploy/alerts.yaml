# Prometheus alert rules. See docs/run/monitoring.md.
groups:
  - name: distinv
    rules:
      - alert: DistinvDown
        expr: up{job=~"distinv.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not responding. Restart it before another server fails."
      - alert: DistinvNoLeader
        expr: distinv_has_leader == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader, or cannot use its shared log. Run distinv doctor."
      - alert: DistinvHangs
        expr: distinv_healthy == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} responds to scrapes, but its server loop is hung or has stopped. Restart it."
      - alert: DistinvCommitsStalled
        expr: distinv_commit_stall_seconds >= 5 and on (job, instance) distinv_has_leader == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has a leader, but commits have stalled. Run distinv doctor."
      - alert: DistinvNamesake
        expr: distinv_namesake == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} sees another cluster of the same name, which can sell the same goods. Run distinv doctor."
      - alert: DistinvSharedLogUnsafe
        expr: distinv_shared_log_unsafe == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The shared log of {{ $labels.instance }} can lose confirmed sales. Run distinv doctor."
      - alert: DistinvStoreDamaged
        expr: distinv_store_damaged == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The store of {{ $labels.instance }} is damaged or differs from another server's. Run distinv doctor."
      - alert: DistinvBackupFailing
        expr: distinv_backup_failing == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The daily backup of {{ $labels.instance }} has failed or is overdue. Run distinv doctor."
      - alert: DistinvStoreRepaired
        expr: distinv_store_repairs > 0 unless distinv_store_repairs == distinv_store_repairs offset 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has replaced a damaged store. Check its disk and memory."
      - alert: DistinvNotReady
        expr: distinv_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready. See its /readyz endpoint for the reason."
      - alert: DistinvLowDisk
        expr: distinv_disk_free_bytes < clamp(distinv_disk_size_bytes / 10, 2^25, 2^30)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full. Free up space, or the server will stop."
      - alert: DistinvDiskFillsUp
        expr: predict_linear(distinv_disk_free_bytes[6h], 24 * 3600) < 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day at the current rate. Free up space."
      - alert: DistinvLimitFillsUp
        expr: count by (job, limit) (distinv_limit_used * 100 >= distinv_limit_max * 80)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has used at least 80% of {{ $labels.limit }}, and rejects commands when it is full. Run distinv doctor."
      - alert: DistinvAllDown
        expr: max by (job) (up{job=~"distinv.*"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "All instances of {{ $labels.job }} are down. Restart them."
      - alert: DistinvVoterUnreachable
        expr: distinv_voters_reachable < distinv_voters and on (job, instance) distinv_role{role="leader"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The leader {{ $labels.instance }} cannot reach a voter. Run distinv status."
      - alert: DistinvFrequentElections
        expr: increase(distinv_elections_total[15m]) > 4
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is seeing frequent leader changes. Check the network and the load."
      - alert: DistinvLagging
        expr: distinv_lag_entries > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is lagging behind the leader. Check its disk and CPU."
      - alert: DistinvCopyBehind
        # The median ignores a server that hangs, or whose clock is wrong.
        expr: quantile by (job, copy, id) (0.5, distinv_copy_age_seconds) > 60
        for: 4m
        labels: {severity: warning}
        annotations:
          summary: "The copy {{ $labels.copy }} of {{ $labels.job }} has stopped or is falling behind. Run distinv status."
      - alert: DistinvCredentialExpires
        expr: min by (job, credential) (distinv_credential_remaining_seconds) < 14 * 86400
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The credential {{ $labels.credential }} of {{ $labels.job }} has expired, or expires within 14 days. Renew it with distinv credential."
      - alert: DistinvSlowDisk
        expr: histogram_quantile(0.99, rate(distinv_disk_sync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 disk sync time of {{ $labels.instance }} exceeds 100 ms. Use a faster disk."
      - alert: DistinvOverloaded
        expr: rate(distinv_commands_not_taken_total{reason="overloaded"}[5m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is overloaded and is rejecting commands. Reduce the number of concurrent commands."
