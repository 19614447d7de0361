# A Prometheus rule for cronjob.yaml. It needs kube-state-metrics.
groups:
  - name: distinv-backup
    rules:
      - alert: DistinvBackupMissing
        # This also fires if the job never runs, or has been deleted. Set the job's namespace, and
        # repeat the rule for each namespace that has such a job.
        expr: absent(time() - kube_cronjob_status_last_successful_time{namespace="default", cronjob="distinv-backup"} < 26 * 3600)
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "No backup has succeeded for 26 hours. Read the log of the latest distinv-backup job."
