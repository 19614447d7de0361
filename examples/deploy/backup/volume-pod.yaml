# An idle pod with one volume at /data, for a restore. Replace the placeholder with the name of the
# volume's claim. See docs/run/kubernetes.md.
apiVersion: v1
kind: Pod
metadata:
  name: CLAIM
  labels: {app: distinv-volume}
spec:
  terminationGracePeriodSeconds: 1
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    fsGroup: 10001
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: CLAIM}
  containers:
    - name: distinv
      image: distinv:4.0.0
      command: [sleep, infinity]
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /data}
