# The objects that `subresources.py` stores and then changes field by field. Each entry is merged into the collection's entry in
# `samples.yaml`, if there is one. A `status` is written through the subresource.
v1/*/pods:
  status:
    phase: Running
    observedGeneration: 1
    nominatedNodeName: swept
    conditions: [{type: example.com/warm, status: "True", observedGeneration: 1}]
    podIP: 192.0.2.7
    podIPs: [{ip: 192.0.2.7}, {ip: "2001:db8::7"}]
    hostIP: 192.0.2.1
    hostIPs: [{ip: 192.0.2.1}]
    qosClass: Burstable
    containerStatuses:
    - {name: web, image: "web:1", state: {terminated: {exitCode: 3}}, user: {linux: {uid: 7, gid: 7, supplementalGroups: [7]}}}
v1/*/replicationcontrollers: &set
  status: {observedGeneration: 1, replicas: 2, fullyLabeledReplicas: 2, readyReplicas: 1, availableReplicas: 1}
apps/v1/*/replicasets: *set
apps/v1/*/deployments:
  status: {replicas: 2, updatedReplicas: 2, readyReplicas: 1, availableReplicas: 1, unavailableReplicas: 1, collisionCount: 1}
apps/v1/*/statefulsets:
  status: {replicas: 2, currentReplicas: 2, updatedReplicas: 2, readyReplicas: 1, availableReplicas: 1, collisionCount: 1}
apps/v1/*/daemonsets: {status: {desiredNumberScheduled: 2, numberReady: 1, numberAvailable: 1, collisionCount: 1}}
batch/v1/*/jobs:
  status:
    startTime: &time "2026-01-01T00:00:00Z"
    completionTime: *time
    succeeded: 3
    failed: 1
    ready: 0
    terminating: 0
    completedIndexes: 0-2
    conditions: [{type: SuccessCriteriaMet, status: "True"}, {type: Complete, status: "True"}]
batch/v1/*/cronjobs: {status: {active: [{name: run}]}}
v1/*/services: {status: {loadBalancer: {ingress: [{ip: 192.0.2.7, ipMode: Proxy}, {hostname: example.com}]}}}
networking.k8s.io/v1/*/ingresses: {status: {loadBalancer: {ingress: [{ip: 192.0.2.7}, {hostname: example.com}]}}}
v1/*/serviceaccounts: {secrets: [{name: login, namespace: other}]}
v1/*/persistentvolumeclaims:
  spec: {volumeName: swept, volumeAttributesClassName: fast}
  status:
    phase: Bound
    capacity: {storage: 1Gi}
    allocatedResources: {storage: 1Gi}
    allocatedResourceStatuses: {storage: NodeResizePending}
    currentVolumeAttributesClassName: fast
v1/persistentvolumes: {spec: {volumeAttributesClassName: fast}, status: {phase: Available}}
autoscaling/v2/*/horizontalpodautoscalers: {status: {currentReplicas: 1, desiredReplicas: 1}}
policy/v1/*/poddisruptionbudgets:
  status:
    disruptionsAllowed: 1
    currentHealthy: 2
    desiredHealthy: 1
    expectedPods: 2
    conditions: &conditions [{type: Checked, status: "True", reason: Fine, message: fine, observedGeneration: 1, lastTransitionTime: *time}]
v1/*/resourcequotas: {status: {hard: {pods: "5"}, used: {pods: "1"}}}
node.k8s.io/v1/runtimeclasses: {overhead: {podFixed: {memory: 1Gi}}, scheduling: {nodeSelector: {disk: ssd}}}
events.k8s.io/v1/*/events:
  metadata: {name: regarding}
  note: started
  series: {count: 2, lastObservedTime: "2026-01-01T00:00:01.000000Z"}
v1/nodes:
  spec: {providerID: cloud, externalID: one}
  status: {capacity: {memory: 1Gi}, allocatable: {memory: 1Gi}, addresses: [{type: InternalIP, address: 192.0.2.1}]}
v1/namespaces: {status: {phase: Active}}
storage.k8s.io/v1/csinodes: {spec: {drivers: [{name: example.com, nodeID: one, topologyKeys: [zone], allocatable: {count: 3}}]}}
storage.k8s.io/v1/*/csistoragecapacities: {storageClassName: fast, capacity: 1Gi, nodeTopology: {matchLabels: {zone: a}}}
storage.k8s.io/v1/volumeattributesclasses: {driverName: example.com, parameters: {speed: high}}
storage.k8s.io/v1/volumeattachments:
  spec: {attacher: example.com, nodeName: swept, source: {persistentVolumeName: swept}}
  status: {attached: true, attachError: {message: busy}}
networking.k8s.io/v1/ipaddresses: {metadata: {name: 192.0.2.7}, spec: {parentRef: {group: example.com, resource: gates, name: a}}}
networking.k8s.io/v1/servicecidrs: {spec: {cidrs: ["2001:db8:95::/112"]}, status: {}}
resource.k8s.io/v1/deviceclasses: {spec: {selectors: [{cel: {expression: "true"}}]}}
resource.k8s.io/v1/resourceslices:
  spec: {driver: example.com, nodeName: swept, pool: {name: a, generation: 1, resourceSliceCount: 1}, devices: [{name: gpu}]}
resource.k8s.io/v1/*/resourceclaimtemplates:
  spec: {spec: &devices {devices: {requests: [{name: gpu, exactly: {deviceClassName: swept}}]}}}
resource.k8s.io/v1/*/resourceclaims:
  spec: *devices
  status:
    allocation: {devices: {results: [{request: gpu, driver: example.com, pool: a, device: gpu}]}}
    reservedFor: [{resource: pods, name: swept, uid: u}]
    devices: [{driver: example.com, pool: a, device: gpu, conditions: *conditions}]
admissionregistration.k8s.io/v1/validatingadmissionpolicies:
  spec:
    matchConstraints: {resourceRules: [{operations: [CREATE], apiGroups: [example.com], apiVersions: [v1], resources: [nothings]}]}
    validations: [{expression: "true"}]
  status: {conditions: *conditions}
admissionregistration.k8s.io/v1/validatingadmissionpolicybindings: {spec: {policyName: missing, validationActions: [Warn]}}
flowcontrol.apiserver.k8s.io/v1/prioritylevelconfigurations:
  spec: {type: Limited, limited: {nominalConcurrencyShares: 1, limitResponse: {type: Reject}}}
  status: {conditions: [{type: Checked, status: "True"}]}
apiregistration.k8s.io/v1/apiservices:
  metadata: {name: v1.swept.example.com}
  spec: {group: swept.example.com, version: v1, groupPriorityMinimum: 9, versionPriority: 9}
  status: {}
apiextensions.k8s.io/v1/customresourcedefinitions:
  spec:
    versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
      subresources: {status: {}, scale: {specReplicasPath: .spec.size, statusReplicasPath: .status.size, labelSelectorPath: .status.pods}}
example.com/v1/*/gadgets: {apiVersion: example.com/v1, kind: Gadget, spec: {size: 1}, status: {size: 1, pods: app=web}}
