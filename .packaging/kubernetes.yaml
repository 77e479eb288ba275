# One host with its embedded broker on a volume of its own. With a broker elsewhere, change
# [brokers], and `replicas` may be any number: each host then keeps only its ledger and its
# compiled plug-ins on its volume.
#
# Replace registry.example.com/guesthand with your build of the Dockerfile, and create the secret below.
# Ship handlers with `guesthand deploy --host URL`. They are kept at the broker, so they reach all
# replicas, also later ones. See docs/operating/containers.md.
#
# A job that was never deployed can also come from an image of yours that holds it under /plugins
# (FROM scratch, COPY *.wasm /plugins/). For that, uncomment the volume `plugins` and its mount. An image
# as a volume needs Kubernetes 1.35 or newer, or its ImageVolume feature.
#
# A StatefulSet does not replace a pod that has never become ready. So after you have corrected a bad
# tag, also run: kubectl delete pod guesthand-0
apiVersion: v1
kind: ConfigMap
metadata:
  name: guesthand
  labels: { app.kubernetes.io/name: guesthand }
data:
  config.toml: |
    plugins = "/plugins"
    data = "/data"
    drain = "25s"

    [brokers.local]
    driver = "embedded"
    dir = "/data/broker"

    [queues.default]
    broker = "local"
    retry = { max_attempts = 5, base = "1s", max = "2m" }

    [store]
    handlers = true
    key = "env:STORE_KEY"

    [admin]
    listen = "0.0.0.0:7070"
    token = "env:GUESTHAND_TOKEN"
    deploy = true

    [admin.tokens.prometheus]
    token = "env:METRICS_TOKEN"
    roles = ["read"]

    [ledger]
    path = "/data/ledger.db"
---
# kubectl create secret generic guesthand --from-literal=token=$(openssl rand -hex 32) \
#   --from-literal=store-key=$(openssl rand -hex 32) --from-literal=metrics-token=$(openssl rand -hex 32)
# makes the secret that is used below.
apiVersion: v1
kind: Service
metadata:
  name: guesthand
  labels: { app.kubernetes.io/name: guesthand }
spec:
  selector: { app.kubernetes.io/name: guesthand }
  # A host that is not ready because no module loads still accepts messages, and its dashboard names the
  # cause. With several replicas, remove this line if producers should reach only hosts that are ready.
  publishNotReadyAddresses: true
  ports:
    - name: admin
      port: 7070
      targetPort: admin
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: guesthand
  labels: { app.kubernetes.io/name: guesthand }
spec:
  serviceName: guesthand
  replicas: 1
  selector:
    matchLabels: { app.kubernetes.io/name: guesthand }
  template:
    metadata:
      labels: { app.kubernetes.io/name: guesthand }
    spec:
      # drain (25s), then up to 30 s of settling and 30 s of closing.
      terminationGracePeriodSeconds: 90
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: guesthand
          image: registry.example.com/guesthand:1.0.0
          args: [run]
          env:
            - name: GUESTHAND_CONFIG
              value: /etc/guesthand/config.toml
            - name: GUESTHAND_TOKEN
              valueFrom:
                secretKeyRef: { name: guesthand, key: token }
            - name: STORE_KEY
              valueFrom:
                secretKeyRef: { name: guesthand, key: store-key }
            - name: METRICS_TOKEN
              valueFrom:
                secretKeyRef: { name: guesthand, key: metrics-token }
          ports:
            - name: admin
              containerPort: 7070
          # Opening brokers. Plug-ins are loaded afterwards.
          startupProbe:
            httpGet: { path: /healthz, port: admin }
            periodSeconds: 2
            failureThreshold: 90
          # Fails where a queue's loop is stuck, not where a broker is away.
          livenessProbe:
            httpGet: { path: /healthz, port: admin }
            periodSeconds: 20
            timeoutSeconds: 5
            failureThreshold: 3
          # Fails while a broker is away, a queue's only handler is missing, or the host drains.
          readinessProbe:
            httpGet: { path: /readyz, port: admin }
            periodSeconds: 10
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          # A host needs a core to renew its leases in time. It takes its `memory` from the limit, so it may use all that it requests.
          resources:
            requests: { cpu: "1", memory: 1Gi }
            limits: { memory: 1Gi }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: config, mountPath: /etc/guesthand, readOnly: true }
            # - { name: plugins, mountPath: /plugins, subPath: plugins, readOnly: true }
      volumes:
        - name: config
          configMap: { name: guesthand }
        # - name: plugins
        #   image: { reference: registry.example.com/guesthand-plugins:1.0.0, pullPolicy: IfNotPresent }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
# If your cluster has the Prometheus Operator, uncomment the rest. The scrape job then has the name that alerts.yaml
# expects. Without the operator, scrape /metrics on each pod's port `admin`, with metrics-token as the bearer token.
# ---
# apiVersion: monitoring.coreos.com/v1
# kind: ServiceMonitor
# metadata:
#   name: guesthand
#   labels: { app.kubernetes.io/name: guesthand }
# spec:
#   selector:
#     matchLabels: { app.kubernetes.io/name: guesthand }
#   endpoints:
#     - port: admin
#       path: /metrics
#       authorization:
#         credentials: { name: guesthand, key: metrics-token }
