# A cluster that scaling policies can grow and shrink (docs/scaling.md). The image needs the program `phantomdb` in its PATH.
#
# The nodes run with --insecure: the NetworkPolicy at the end is all that keeps others out. For TLS and passwords, mount a
# Secret with ca.crt, node.crt and node.key, give --certs-dir, create a role with a password, and then remove --insecure.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: phantomdb
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: phantomdb
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [phantomdb]
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: phantomdb
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: phantomdb }
subjects:
  - { kind: ServiceAccount, name: phantomdb }
---
# Gives each pod its name. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: phantomdb
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: phantomdb }
  ports:
    - { name: rpc, port: 5451 }
---
# For clients. A node that drains is not ready, and gets no new ones.
apiVersion: v1
kind: Service
metadata:
  name: phantomdb-sql
spec:
  selector: { app: phantomdb }
  ports:
    - { name: sql, port: 5450 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: phantomdb
spec:
  serviceName: phantomdb
  # Remove this line once the cluster runs, or the next `kubectl apply` ends the nodes that policies have added.
  replicas: 3
  # No node is ready before a quorum runs.
  podManagementPolicy: Parallel
  # A node that has left is never taken back, so the next pod of its ordinal needs an empty volume.
  persistentVolumeClaimRetentionPolicy: { whenScaled: Delete, whenDeleted: Retain }
  selector:
    matchLabels: { app: phantomdb }
  template:
    metadata:
      labels: { app: phantomdb }
      annotations: { prometheus.io/scrape: "true", prometheus.io/port: "5452" }
    spec:
      serviceAccountName: phantomdb
      terminationGracePeriodSeconds: 60
      securityContext: { runAsNonRoot: true, runAsUser: 10001, fsGroup: 10001 }
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: { app: phantomdb }
      containers:
        - name: phantomdb
          image: phantomdb:0.2.0
          command: [phantomdb, start]
          args:
            - --data=/data/store
            - --sql-addr=0.0.0.0:5450
            - --rpc-addr=0.0.0.0:5451
            - --http-addr=0.0.0.0:5452
            - --advertise-addr=$(POD_NAME).phantomdb:5451
            - --advertise-sql-addr=$(POD_NAME).phantomdb:5450
            - --join=phantomdb-0.phantomdb,phantomdb-1.phantomdb,phantomdb-2.phantomdb
            - --bootstrap
            - --memory-limit=3GiB
            - --scale-with=kubernetes:phantomdb
            - --insecure
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
          ports:
            - { name: sql, containerPort: 5450 }
            - { name: rpc, containerPort: 5451 }
            - { name: http, containerPort: 5452 }
          # The metrics cpu and memory are shares of these.
          resources:
            limits: { cpu: "2", memory: 4Gi }
          # HTTP is served once the store is open and a quorum answers.
          startupProbe:
            httpGet: { path: /health, port: http }
            periodSeconds: 2
            failureThreshold: 900
          livenessProbe:
            httpGet: { path: /health, port: http }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /ready, port: http }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          volumeMounts:
            - { name: data, mountPath: /data }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 100Gi }
---
# Three copies survive the loss of one.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: phantomdb
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: phantomdb }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: phantomdb
spec:
  podSelector:
    matchLabels: { app: phantomdb }
  ingress:
    - from:
        - podSelector:
            matchLabels: { app: phantomdb }
    - from:
        - podSelector:
            matchLabels: { phantomdb-client: "true" }
      ports:
        - port: 5450
    - from:
        - namespaceSelector:
            matchLabels: { kubernetes.io/metadata.name: monitoring }
      ports:
        - port: 5452
