# A nightly backup. See docs/run/kubernetes.md.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: distinv-backup
spec:  # Choose a storage class that outlives the servers' disks.
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 100Gi}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: distinv-backup
spec:
  schedule: "30 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 14400
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            fsGroup: 10001
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          volumes:
            - {name: tmp, emptyDir: {}}
            - name: backups
              persistentVolumeClaim: {claimName: distinv-backup}
            - name: key
              secret:
                secretName: distinv-backup
                items: [{key: backup.key, path: key}]
                defaultMode: 288  # 0440
          containers:
            - name: backup
              image: distinv:4.0.0
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              command: [nightly-backup]
              args:
                - /backups
                - --cluster=shop
                - --key=/etc/distinv/key
                - --discovery=dns:distinv
                - --timeout=60
              resources:
                requests: {cpu: 250m, memory: 256Mi}
                limits: {memory: 1Gi}
              volumeMounts:
                - {name: tmp, mountPath: /tmp}
                - {name: backups, mountPath: /backups}
                - {name: key, mountPath: /etc/distinv, readOnly: true}
