# Three store members, without TLS or users. Docs/Store/Containers.md explains how to run them.
apiVersion: v1
kind: Service
metadata: {name: store}
spec:
  selector: {app: store}
  ports: [{name: client, port: 2379}]
---
apiVersion: v1
kind: Service
metadata: {name: store-peers}
spec:
  clusterIP: None
  publishNotReadyAddresses: true     # members become ready only after they have found each other
  selector: {app: store}
  ports: [{name: peer, port: 2380}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: store}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: store}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: store}
spec:
  replicas: 3
  serviceName: store-peers
  podManagementPolicy: Parallel      # the first member alone has no quorum
  selector:
    matchLabels: {app: store}
  template:
    metadata:
      labels: {app: store}
    spec:
      automountServiceAccountToken: false
      securityContext: {runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {app: store}
      containers:
        - name: store
          image: localhost/martlet/etcd:0.5
          command:
            - etcd
            - --name=$(POD)
            - --data-dir=/var/lib/etcd/data
            - --listen-client-urls=http://0.0.0.0:2379
            - --listen-peer-urls=http://0.0.0.0:2380
            - --advertise-client-urls=http://$(POD).store-peers.$(NAMESPACE).svc:2379
            - --initial-advertise-peer-urls=http://$(POD).store-peers:2380
            - --initial-cluster=store-0=http://store-0.store-peers:2380,store-1=http://store-1.store-peers:2380,store-2=http://store-2.store-peers:2380
            - --auto-compaction-retention=1h
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
          envFrom: [{configMapRef: {name: store, optional: true}}]
          resources:
            requests: {cpu: 100m, memory: 512Mi}
            limits: {memory: 512Mi}
          securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          startupProbe: {httpGet: {path: /livez, port: 2379}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 300}
          livenessProbe: {httpGet: {path: /livez, port: 2379}, timeoutSeconds: 15, failureThreshold: 8}
          readinessProbe: {httpGet: {path: /readyz, port: 2379}, periodSeconds: 2, timeoutSeconds: 5}
          volumeMounts: [{name: data, mountPath: /var/lib/etcd}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 8Gi}}
