# Three servers and the HTTP API. See docs/run/kubernetes.md.
# Create a new cluster once, by hand, with `distinv init`. Never add that command or --expect here:
# pods that have lost their volumes would then open an empty shop.
apiVersion: v1
kind: Service
metadata:
  name: distinv
spec:
  clusterIP: None
  publishNotReadyAddresses: true  # Servers must discover each other to become ready.
  ipFamilies: [IPv4]
  selector: {app: distinv}
  ports:
    - {name: cluster, port: 4747, protocol: UDP}
    - {name: cluster-tcp, port: 4747}
    - {name: metrics, port: 9747}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: distinv
spec:
  serviceName: distinv
  replicas: 3
  podManagementPolicy: Parallel  # The first pod cannot become ready alone.
  # With Parallel, a RollingUpdate may delete a second pod while one is down. Restart pods by
  # eviction instead, which respects the PodDisruptionBudget. See docs/run/kubernetes.md.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app: distinv}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
  template:
    metadata:
      labels: {app: distinv}
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: distinv}
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: key
          secret:
            secretName: distinv
            items: [{key: shop.key, path: key}]
            defaultMode: 288  # 0440
      containers:
        - name: distinv
          image: distinv:4.0.0
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          args:
            - serve
            - --cluster=shop
            - --name=$(POD_NAME)
            - --data=/data/node
            - --key=/etc/distinv/key
            - --discovery=dns:distinv
            - --metrics=0.0.0.0:9747
            - --log-format=json
            # backup/cronjob.yaml takes the backups, with its own volume and memory limit.
            - --no-backups
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
          ports:
            - {name: cluster, containerPort: 4747, protocol: UDP}
            - {name: cluster-tcp, containerPort: 4747}
            - {name: metrics, containerPort: 9747}
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
          resources:  # Set no CPU limit, because a throttled leader misses its heartbeats.
            requests: {cpu: 500m, memory: 512Mi}
            limits: {memory: 1Gi}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: key, mountPath: /etc/distinv, readOnly: true}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: distinv
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: distinv}
---
apiVersion: v1
kind: Service
metadata:
  name: distinv-web
spec:
  selector: {app: distinv-web}
  ports:
    - {name: http, port: 8080}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: distinv-web
spec:
  replicas: 1
  selector:
    matchLabels: {app: distinv-web}
  template:
    metadata:
      labels: {app: distinv-web}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: layouts, emptyDir: {}}  # Use a volume claim to keep them when the pod is replaced.
        - name: key
          secret:
            secretName: distinv
            items: [{key: web.key, path: key}]
            defaultMode: 288  # 0440
      containers:
        - name: distinv
          image: distinv:4.0.0
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          args:
            - web
            - --cluster=shop
            - --key=/etc/distinv/key
            - --bind=0.0.0.0:8080
            - --plain-http  # Let the Ingress or Gateway in front of the Service serve HTTPS.
            - --discovery=dns:distinv
            - --log-format=json
          env:
            - {name: TZ, value: UTC}  # Set your shop's time zone, such as Europe/Berlin.
            # The page saves the layouts of uploaded files here.
            - {name: XDG_CONFIG_HOME, value: /data}
          ports:
            - {name: http, containerPort: 8080}
          readinessProbe:  # Avoid /readyz, so that the live page stays reachable during an outage.
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 5
          resources:
            requests: {cpu: 250m, memory: 256Mi}
            limits: {memory: 1Gi}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: layouts, mountPath: /data}
            - {name: key, mountPath: /etc/distinv, readOnly: true}
