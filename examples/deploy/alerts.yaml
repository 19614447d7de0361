# Alert rules for Prometheus. See docs/monitoring.md.
groups:
  - name: distinv
    rules:
      - alert: DistinvDown
        expr: up{job=~"distinv.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer. Start it again before another server fails."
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
          summary: "{{ $labels.instance }} answers scrapes, but its server hangs or has stopped. Restart it."
      - alert: DistinvCommitsStalled
        expr: distinv_commit_stall_seconds >= 5 and on (job, instance) distinv_has_leader == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has a leader, but sees no commits. Run distinv doctor."
      - alert: DistinvNotReady
        expr: distinv_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is of no use to clients. Its /readyz says why."
      - alert: DistinvLowDisk
        expr: distinv_disk_free_bytes < clamp(distinv_disk_size_bytes / 10, 2^25, 2^30)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full. Make room: the server stops when it is full."
      - alert: DistinvDiskFillsUp
        expr: predict_linear(distinv_disk_free_bytes[6h], 24 * 3600) < 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "At this rate the disk of {{ $labels.instance }} is full within a day. Make room."
      - alert: DistinvAllDown
        expr: max by (job) (up{job=~"distinv.*"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No process of {{ $labels.job }} answers. Start them again."
      - alert: DistinvVoterUnreachable
        expr: distinv_voters_reachable < distinv_voters and on (job, instance) distinv_role{role="leader"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} leads, and cannot reach a voter. Run distinv status."
      - alert: DistinvFrequentElections
        expr: increase(distinv_elections_total[15m]) > 4
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sees the leader change often. Check the network and the load."
      - alert: DistinvLagging
        expr: distinv_lag_entries > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not keep up. Check its disk and its CPU."
      - alert: DistinvSlowDisk
        expr: histogram_quantile(0.99, rate(distinv_disk_sync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} needs more than 100 ms for a sync. Give it a faster disk."
      - alert: DistinvOverloaded
        expr: rate(distinv_commands_not_taken_total{reason="overloaded"}[5m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} turns commands away. Send fewer at once."
