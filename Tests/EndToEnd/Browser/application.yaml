# What application_cases.py pastes into the page: one object of each common kind.
apiVersion: v1
kind: Namespace
metadata: {name: blog}
---
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: ConfigMap, metadata: {name: pages}, data: {index.html: "<h1>hello</h1>\n<p>a blog</p>\n"}}
- {apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {password: sésame}, data: {seed: /wAB}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: writer}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: site}
spec:
  replicas: 2
  selector: {matchLabels: {app: site}}
  template:
    metadata: {labels: {app: site}}
    spec:
      serviceAccountName: writer
      terminationGracePeriodSeconds: 0
      volumes: [{name: pages, configMap: {name: pages}}]
      containers:
      - name: server
        image: busybox
        imagePullPolicy: IfNotPresent
        command: [sh, -c, "httpd -p 8080 -h /pages; seq 1100; while :; do echo $HOSTNAME is up; sleep 1; done"]
        ports: [{name: http, containerPort: 8080}]
        resources: {requests: {cpu: 25m, memory: 16Mi}, limits: {memory: 64Mi}}
        env: [{name: MODE, value: live}, {name: PASSWORD, valueFrom: {secretKeyRef: {name: login, key: password}}}]
        volumeMounts: [{name: pages, mountPath: /pages}]
        readinessProbe: {httpGet: {port: http}, periodSeconds: 1, timeoutSeconds: 30}
---
apiVersion: v1
kind: List
items:
- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: idle}
  spec: &idle
    selector: {matchLabels: {tier: idle}}
    template:
      metadata: {labels: {tier: idle}}
      spec: {nodeSelector: {disk: fast}, containers: [{name: idle, image: busybox}]}
- apiVersion: apps/v1
  kind: StatefulSet
  metadata: {name: idle}
  spec:
    <<: *idle
    replicas: 0
    volumeClaimTemplates:
    - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 3Gi}}}}
---
apiVersion: v1
kind: Service
metadata: {name: site}
spec: {selector: {app: site}, ports: [{port: 80, targetPort: http}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: site}
spec:
  tls: [{secretName: site-tls}]
  rules:
  - host: blog.test
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: site, port: {number: 80}}}}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: friends}
spec:
  podSelector: {matchLabels: {app: site}}
  ingress:
  - from:
    - podSelector: {matchLabels: {role: friend}}
    - {namespaceSelector: {}, podSelector: {matchLabels: {k8s-app: martlet-ingress}}}
    ports: [{port: http}]
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: visit}
spec:
  schedule: 0 3 * * *
  suspend: true
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: Never
          terminationGracePeriodSeconds: 0
          containers:
          - name: visitor
            image: busybox
            imagePullPolicy: IfNotPresent
            command: [sh, -c, "while :; do timeout 1 wget -qO- http://site || echo no answer; sleep 0.3; done"]
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: uploads}
spec: {capacity: {storage: 2Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /srv/uploads}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: uploads}
spec: {storageClassName: "", accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: slow}
provisioner: disks.test
---
apiVersion: autoscaling/v1
kind: HorizontalPodAutoscaler
metadata: {name: site}
spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: site}, minReplicas: 2, maxReplicas: 2}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: site}
spec: {selector: {matchLabels: {app: site}}, maxUnavailable: 2}
---
apiVersion: v1
kind: ResourceQuota
metadata: {name: share}
spec: {hard: {replicationcontrollers: 7}}
---
apiVersion: v1
kind: LimitRange
metadata: {name: sizes}
spec: {limits: [{type: PersistentVolumeClaim, max: {storage: 5Gi}}]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: writer}
rules: [{apiGroups: ["", networking.k8s.io], resources: [services, ingresses], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: writer}
roleRef: {kind: Role, name: writer}
subjects: [{kind: ServiceAccount, name: writer}]
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: posts.blog.test}
spec:
  group: blog.test
  scope: Namespaced
  names: {kind: Post, plural: posts}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
    additionalPrinterColumns: [{name: Size, type: string, jsonPath: .spec.size}]
---
{"apiVersion": "blog.test/v1", "kind": "Post", "metadata": {"name": "zebra"},
 "spec": {"size": "1Gi", "id": 9007199254740993}}
