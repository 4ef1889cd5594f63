# A valid object for each collection. `cases.fields` also sends it with each field left out, and with each field spoilt.
v1/*/pods:
  metadata:
    labels: {app: web}
    finalizers: [example.com/hold]
    ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: owner, uid: u}]
  spec:
    automountServiceAccountToken: false
    restartPolicy: Never
    activeDeadlineSeconds: 9
    hostname: web
    dnsPolicy: None
    dnsConfig: {nameservers: [192.0.2.53], searches: [example.com]}
    hostAliases: [{ip: 192.0.2.7, hostnames: [db]}]
    nodeSelector: {disk: ssd}
    schedulingGates: [{name: example.com/wait}]
    securityContext: {runAsUser: 7, seccompProfile: {type: RuntimeDefault}}
    tolerations: [{key: gpu, operator: Exists, effect: NoExecute, tolerationSeconds: 5}]
    topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule}]
    volumes:
    - {name: scratch, emptyDir: {sizeLimit: 1Gi}}
    - {name: files, configMap: {name: files, items: [{key: a, path: a, mode: 256}]}}
    containers:
    - name: web
      image: web:1
      ports: [{name: http, containerPort: 80, protocol: TCP}]
      env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
      resources: {requests: {cpu: "0.25"}, limits: {memory: 1.5Gi}}
      volumeMounts: [{name: scratch, mountPath: /scratch}]
      readinessProbe: {httpGet: {port: http}, periodSeconds: 3}
      lifecycle: {stopSignal: SIGHUP}
v1/*/podtemplates:
  template: &template
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: web}]}
v1/*/replicationcontrollers: {spec: {replicas: 2, template: *template}}
apps/v1/*/replicasets: {spec: {selector: &selector {matchLabels: {app: web}}, template: *template}}
apps/v1/*/deployments:
  spec: {replicas: 2, selector: *selector, template: *template, strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 10%}}}
apps/v1/*/daemonsets: {spec: {selector: *selector, template: *template, updateStrategy: {type: OnDelete}}}
apps/v1/*/statefulsets:
  spec: {serviceName: web, podManagementPolicy: Parallel, ordinals: {start: 1}, selector: *selector, template: *template}
apps/v1/*/controllerrevisions: {revision: 1, data: {a: b}}
batch/v1/*/jobs:
  spec:
    completions: 3
    completionMode: Indexed
    podFailurePolicy: {rules: [{action: Ignore, onExitCodes: {operator: In, values: [3]}}]}
    template: &once {spec: {restartPolicy: Never, containers: [{name: run, image: run}]}}
batch/v1/*/cronjobs: {spec: {schedule: 0 3 * * MON, timeZone: UTC, concurrencyPolicy: Forbid, jobTemplate: {spec: {template: *once}}}}
v1/*/services:
  spec:
    type: LoadBalancer
    externalTrafficPolicy: Local
    sessionAffinity: ClientIP
    loadBalancerSourceRanges: [192.0.2.0/24]
    selector: {app: web}
    ports: [{name: http, port: 80, targetPort: http}]
v1/*/endpoints: {subsets: [{addresses: [{ip: 192.0.2.7}], ports: [{port: 80}]}]}
discovery.k8s.io/v1/*/endpointslices: {addressType: IPv4, endpoints: [{addresses: [192.0.2.7]}], ports: [{port: 80}]}
networking.k8s.io/v1/*/ingresses:
  spec:
    tls: [{hosts: [example.com], secretName: tls}]
    rules: [{host: example.com, http: {paths: [{path: /, pathType: Exact, backend: {service: {name: web, port: {number: 80}}}}]}}]
networking.k8s.io/v1/ingressclasses: {spec: {controller: example.com/proxy}}
networking.k8s.io/v1/*/networkpolicies:
  spec: {podSelector: *selector, egress: [{to: [{ipBlock: {cidr: 192.0.2.0/24}}], ports: [{port: 80, endPort: 90}]}]}
v1/*/configmaps: {data: {a: b}, binaryData: {c: ZA==}}
v1/*/secrets: {type: kubernetes.io/tls, data: {tls.crt: ""}, stringData: {tls.key: ""}}
v1/*/serviceaccounts: {imagePullSecrets: [{name: login}]}
v1/*/persistentvolumeclaims:
  spec: {storageClassName: fast, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, dataSource: {kind: PersistentVolumeClaim, name: old}}
v1/persistentvolumes: {spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteMany], csi: {driver: example.com, volumeHandle: a}}}
storage.k8s.io/v1/storageclasses: {provisioner: example.com/disk, reclaimPolicy: Retain}
storage.k8s.io/v1/csidrivers: {spec: {fsGroupPolicy: File}}
autoscaling/v2/*/horizontalpodautoscalers:
  spec:
    maxReplicas: 5
    scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
    metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 60}}}]
policy/v1/*/poddisruptionbudgets: {spec: {minAvailable: 50%, selector: *selector}}
v1/*/resourcequotas: {spec: {hard: {pods: "5"}, scopes: [BestEffort]}}
v1/*/limitranges: {spec: {limits: [{type: Container, min: {cpu: 100m}, max: {cpu: "2"}}]}}
coordination.k8s.io/v1/*/leases: {spec: {leaseDurationSeconds: 15, renewTime: "2026-01-01T00:00:00.000000Z"}}
rbac.authorization.k8s.io/v1/*/roles: {rules: [{apiGroups: [apps], resources: [deployments], verbs: [get]}]}
rbac.authorization.k8s.io/v1/*/rolebindings: {roleRef: {kind: Role, name: reader}, subjects: [{kind: Group, name: readers}]}
scheduling.k8s.io/v1/priorityclasses: {value: 10, preemptionPolicy: Never}
node.k8s.io/v1/runtimeclasses: {handler: other}
v1/*/events: {involvedObject: {kind: Pod, namespace: compared, name: web}, reason: Started}
events.k8s.io/v1/*/events:
  {eventTime: "2026-01-01T00:00:00.000000Z", type: Normal, reason: Started, action: Start, reportingController: a, reportingInstance: b,
   regarding: {namespace: compared}}
v1/nodes: {spec: {podCIDR: 10.1.0.0/24, taints: [{key: gpu, effect: NoSchedule}]}, status: {nodeInfo: {architecture: amd64}}}
v1/namespaces: {spec: {finalizers: [example.com/hold]}}
admissionregistration.k8s.io/v1/validatingwebhookconfigurations:
  webhooks:
  - name: check.example.com
    sideEffects: None
    admissionReviewVersions: [v1]
    clientConfig: {service: {namespace: compared, name: check}}
    rules: [{operations: [CREATE], apiGroups: [example.com], apiVersions: [v1], resources: [nothings]}]
apiextensions.k8s.io/v1/customresourcedefinitions:
  metadata: {name: gadgets.example.com}
  spec:
    group: example.com
    scope: Namespaced
    names: {kind: Gadget, plural: gadgets}
    versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
