import KubeAPI

extension StandardRoles {
  /// The roles and bindings that kube-apiserver 1.34 makes; a test compares them with a real server's. The first role
  /// is Martlet's own: in Kubernetes metrics-server brings one like it, under names that must stay free.
  ///
  /// A line that isn't indented names a ClusterRole, or `namespace/name` of a Role. The lines below it say:
  ///
  /// | line | meaning |
  /// |---|---|
  /// | `VERBS GROUPS RESOURCES [NAMES]` | a rule; lists have commas, and go on in the next line after one |
  /// | `VERBS url PATHS` | a rule for paths |
  /// | `events` | the rule for recording events |
  /// | `gathers`, `joins ROLE` | the role aggregates others; it is aggregated into that one |
  /// | `subjects KIND=NAME ...` | the subjects of its binding; service accounts are kube-system's |
  /// | `controller` | its binding has the service account that the role's name ends with |
  /// | `binding NAME` | the binding's name, where it isn't the role's |
  ///
  /// The verb `read` is get, list and watch; `write` is create, delete, deletecollection, patch and update. The group
  /// `core` is the empty one, and a group that ends with a dot goes on with `k8s.io`.
  static let table = """
    martlet:aggregate-metrics-to-view
      joins view
      read metrics. nodes,pods
    admin
      gathers
    cluster-admin
      subjects Group=system:masters
      * * *
      * url *
    edit
      gathers
      joins admin
    system:aggregate-to-admin
      joins admin
      create authorization. localsubjectaccessreviews
      write,read rbac.authorization. rolebindings,roles
    system:aggregate-to-edit
      joins edit
      read core pods/attach,pods/exec,pods/portforward,pods/proxy,secrets,services/proxy
      impersonate core serviceaccounts
      write core pods,pods/attach,pods/exec,pods/portforward,pods/proxy
      create core pods/eviction
      write core configmaps,events,persistentvolumeclaims,replicationcontrollers,replicationcontrollers/scale,
        secrets,serviceaccounts,services,services/proxy
      create core serviceaccounts/token
      write apps daemonsets,deployments,deployments/rollback,deployments/scale,replicasets,replicasets/scale,
        statefulsets,statefulsets/scale
      write autoscaling horizontalpodautoscalers
      write batch cronjobs,jobs
      write extensions daemonsets,deployments,deployments/rollback,deployments/scale,ingresses,networkpolicies,
        replicasets,replicasets/scale,replicationcontrollers/scale
      write policy poddisruptionbudgets
      write networking. ingresses,networkpolicies
      write,read coordination. leases
      write resource. resourceclaims,resourceclaimtemplates
    system:aggregate-to-view
      joins view
      read core configmaps,endpoints,persistentvolumeclaims,persistentvolumeclaims/status,pods,
        replicationcontrollers,replicationcontrollers/scale,serviceaccounts,services,services/status
      read core bindings,events,limitranges,namespaces/status,pods/log,pods/status,replicationcontrollers/status,
        resourcequotas,resourcequotas/status
      read core namespaces
      read discovery. endpointslices
      read apps controllerrevisions,daemonsets,daemonsets/status,deployments,deployments/scale,deployments/status,
        replicasets,replicasets/scale,replicasets/status,statefulsets,statefulsets/scale,statefulsets/status
      read autoscaling horizontalpodautoscalers,horizontalpodautoscalers/status
      read batch cronjobs,cronjobs/status,jobs,jobs/status
      read extensions daemonsets,daemonsets/status,deployments,deployments/scale,deployments/status,ingresses,
        ingresses/status,networkpolicies,replicasets,replicasets/scale,replicasets/status,replicationcontrollers/scale
      read policy poddisruptionbudgets,poddisruptionbudgets/status
      read networking. ingresses,ingresses/status,networkpolicies
      read resource. resourceclaims,resourceclaims/status,resourceclaimtemplates
    system:auth-delegator
      create authentication. tokenreviews
      create authorization. subjectaccessreviews
    system:basic-user
      subjects Group=system:authenticated
      create authorization. selfsubjectaccessreviews,selfsubjectrulesreviews
      create authentication. selfsubjectreviews
    system:certificates.k8s.io:certificatesigningrequests:nodeclient
      create certificates. certificatesigningrequests/nodeclient
    system:certificates.k8s.io:certificatesigningrequests:selfnodeclient
      create certificates. certificatesigningrequests/selfnodeclient
    system:certificates.k8s.io:kube-apiserver-client-approver
      approve certificates. signers kubernetes.io/kube-apiserver-client
    system:certificates.k8s.io:kube-apiserver-client-kubelet-approver
      approve certificates. signers kubernetes.io/kube-apiserver-client-kubelet
    system:certificates.k8s.io:kubelet-serving-approver
      approve certificates. signers kubernetes.io/kubelet-serving
    system:certificates.k8s.io:legacy-unknown-approver
      approve certificates. signers kubernetes.io/legacy-unknown
    system:controller:attachdetach-controller
      controller
      list,watch core persistentvolumeclaims,persistentvolumes
      read core nodes
      patch,update core nodes/status
      list,watch core pods
      events
      read,create,delete storage. volumeattachments
      read storage. csidrivers
      read storage. csinodes
    system:controller:certificate-controller
      controller
      read,delete certificates. certificatesigningrequests
      update certificates. certificatesigningrequests/approval,certificatesigningrequests/status
      approve certificates. signers kubernetes.io/kube-apiserver-client-kubelet
      sign certificates. signers kubernetes.io/kube-apiserver-client,kubernetes.io/kube-apiserver-client-kubelet,
        kubernetes.io/kubelet-serving,kubernetes.io/legacy-unknown
      create authorization. subjectaccessreviews
      events
    system:controller:clusterrole-aggregation-controller
      controller
      read,escalate,patch,update rbac.authorization. clusterroles
    system:controller:cronjob-controller
      controller
      read,update batch cronjobs
      read,create,delete,patch,update batch jobs
      update batch cronjobs/status
      update batch cronjobs/finalizers
      delete,list,watch core pods
      events
    system:controller:daemon-set-controller
      controller
      read apps,extensions daemonsets
      update apps,extensions daemonsets/status
      update apps,extensions daemonsets/finalizers
      list,watch core nodes
      create,delete,list,patch,watch core pods
      create core pods/binding
      read,create,delete,patch,update apps controllerrevisions
      events
    system:controller:deployment-controller
      controller
      read,update apps,extensions deployments
      update apps,extensions deployments/status
      update apps,extensions deployments/finalizers
      read,create,delete,patch,update apps,extensions replicasets
      read,update core pods
      events
    system:controller:disruption-controller
      controller
      read apps,extensions deployments
      read apps,extensions replicasets
      read core replicationcontrollers
      read policy poddisruptionbudgets
      read apps statefulsets
      update policy poddisruptionbudgets/status
      patch,update core pods/status
      get * */scale
      events
    system:controller:endpoint-controller
      controller
      read core pods,services
      read,create,delete,update core endpoints
      create core endpoints/restricted
      events
    system:controller:endpointslice-controller
      controller
      read core nodes,pods,services
      update core services/finalizers
      read,create,delete,update discovery. endpointslices
      events
    system:controller:endpointslicemirroring-controller
      controller
      read core endpoints,services
      update core services/finalizers
      update core endpoints/finalizers
      read,create,delete,update discovery. endpointslices
      events
    system:controller:ephemeral-volume-controller
      controller
      read core pods
      update core pods/finalizers
      read,create core persistentvolumeclaims
      events
    system:controller:expand-controller
      controller
      read,patch,update core persistentvolumes
      patch,update core persistentvolumeclaims/status
      read core persistentvolumeclaims
      events
      get core services
    system:controller:generic-garbage-collector
      controller
      read,delete,patch,update * *
      events
    system:controller:horizontal-pod-autoscaler
      controller
      read autoscaling horizontalpodautoscalers
      update autoscaling horizontalpodautoscalers/status
      get,update * */scale
      list,watch core pods
      list,watch metrics. pods
      read custom.metrics. *
      read external.metrics. *
      events
    system:controller:job-controller
      controller
      read,patch,update batch jobs
      update batch jobs/status
      update batch jobs/finalizers
      create,delete,list,patch,watch core pods
      events
    system:controller:legacy-service-account-token-cleaner
      controller
      get core configmaps kube-apiserver-legacy-service-account-token-tracking
      delete,patch core secrets
    system:controller:namespace-controller
      controller
      read,delete core namespaces
      update core namespaces/finalize,namespaces/status
      read,delete,deletecollection * *
    system:controller:node-controller
      controller
      read,delete,patch,update core nodes
      patch,update core nodes/status
      patch,update core pods/status
      read,delete core pods
      events
    system:controller:persistent-volume-binder
      controller
      read,create,delete,update core persistentvolumes
      update core persistentvolumes/status
      read,update core persistentvolumeclaims
      update core persistentvolumeclaims/status
      read,create,delete core pods
      read storage. storageclasses
      list,watch core nodes
      events
      watch core events
      get core services
    system:controller:pod-garbage-collector
      controller
      delete,list,watch core pods
      read core nodes
      patch core pods/status
    system:controller:pv-protection-controller
      controller
      read,update core persistentvolumes
      events
    system:controller:pvc-protection-controller
      controller
      read,update core persistentvolumeclaims
      read core pods
      events
    system:controller:replicaset-controller
      controller
      read,update apps,extensions replicasets
      update apps,extensions replicasets/status
      update apps,extensions replicasets/finalizers
      create,delete,list,patch,watch core pods
      events
    system:controller:replication-controller
      controller
      read,update core replicationcontrollers
      update core replicationcontrollers/status
      update core replicationcontrollers/finalizers
      create,delete,list,patch,watch core pods
      events
    system:controller:resource-claim-controller
      controller
      read core pods
      update core pods/finalizers
      read,create,delete resource. resourceclaims
      patch,update resource. resourceclaims,resourceclaims/status
      patch,update core pods/status
      events
    system:controller:resourcequota-controller
      controller
      list,watch * *
      update core resourcequotas/status
      events
    system:controller:root-ca-cert-publisher
      controller
      create,update core configmaps
      events
    system:controller:route-controller
      controller
      list,watch core nodes
      patch core nodes/status
      events
    system:controller:selinux-warning-controller
      controller
      events
      read core persistentvolumes
      read core persistentvolumeclaims
      read core pods
      read storage. csidrivers
    system:controller:service-account-controller
      controller
      create core serviceaccounts
      events
    system:controller:service-cidrs-controller
      controller
      read,patch,update networking. servicecidrs
      patch,update networking. servicecidrs/finalizers
      patch,update networking. servicecidrs/status
      read networking. ipaddresses
      events
    system:controller:service-controller
      controller
      read core services
      patch,update core services/status
      list,watch core nodes
      events
    system:controller:statefulset-controller
      controller
      list,watch core pods
      read apps statefulsets
      update apps statefulsets/status
      update apps statefulsets/finalizers
      create,delete,get,patch,update core pods
      read,create,delete,patch,update apps controllerrevisions
      read,create core persistentvolumeclaims
      events
      delete,update core persistentvolumeclaims
      update core pods/finalizers
    system:controller:ttl-after-finished-controller
      controller
      read,delete batch jobs
      events
    system:controller:ttl-controller
      controller
      list,patch,update,watch core nodes
      events
    system:controller:validatingadmissionpolicy-status-controller
      controller
      read admissionregistration. validatingadmissionpolicies
      get,patch,update admissionregistration. validatingadmissionpolicies/status
      events
    system:controller:volumeattributesclass-protection-controller
      controller
      read core persistentvolumeclaims
      read core persistentvolumes
      read,update storage. volumeattributesclasses
      events
    system:discovery
      subjects Group=system:authenticated
      get url /api,/api/*,/apis,/apis/*,/healthz,/livez,/openapi,/openapi/*,/readyz,/version,/version/
    system:heapster
      read core events,namespaces,nodes,pods
      read extensions deployments
    system:kube-aggregator
      read core endpoints,services
    system:kube-controller-manager
      subjects User=system:kube-controller-manager
      events
      create coordination. leases
      get,update coordination. leases kube-controller-manager
      create core secrets,serviceaccounts
      delete core secrets
      get core configmaps,namespaces,secrets,serviceaccounts
      update core secrets,serviceaccounts
      create authentication. tokenreviews
      create authorization. subjectaccessreviews
      list,watch * *
      create core serviceaccounts/token
    system:kube-dns
      subjects ServiceAccount=kube-dns
      list,watch core endpoints,services
    system:kube-scheduler
      subjects User=system:kube-scheduler
      events
      create coordination. leases
      read,update coordination. leases kube-scheduler
      write,read coordination. leasecandidates
      read core nodes
      read,delete core pods
      create core bindings,pods/binding
      patch,update core pods/status
      read core replicationcontrollers,services
      read apps,extensions replicasets
      read apps statefulsets
      read policy poddisruptionbudgets
      read core persistentvolumeclaims,persistentvolumes
      create authentication. tokenreviews
      create authorization. subjectaccessreviews
      read storage. csinodes
      read storage. volumeattachments
      read core namespaces
      read storage. csidrivers
      read storage. csistoragecapacities
      read resource. deviceclasses
      read,patch,update resource. resourceclaims
      read,patch,update resource. resourceclaims/status
      update core pods/finalizers
      read resource. resourceslices
    system:kubelet-api-admin
      read core nodes
      proxy core nodes
      * core nodes/log,nodes/metrics,nodes/proxy,nodes/stats
      * core nodes/configz,nodes/healthz,nodes/pods
    system:monitoring
      subjects Group=system:monitoring
      get url /healthz,/healthz/*,/livez,/livez/*,/metrics,/metrics/slis,/readyz,/readyz/*
      get core nodes/metrics
    system:node
      subjects
      create authentication. tokenreviews
      create authorization. localsubjectaccessreviews,subjectaccessreviews
      read core services
      read,create core nodes
      patch,update core nodes/status
      patch,update core nodes
      create,patch,update core events
      read core pods
      create,delete core pods
      patch,update core pods/status
      create core pods/eviction
      read core configmaps,secrets
      get core persistentvolumeclaims,persistentvolumes
      get core endpoints
      read,create certificates. certificatesigningrequests
      create,delete,get,patch,update coordination. leases
      get storage. volumeattachments
      create core serviceaccounts/token
      get,patch,update core persistentvolumeclaims/status
      read storage. csidrivers
      create,delete,get,patch,update storage. csinodes
      read node. runtimeclasses
      get resource. resourceclaims
      deletecollection resource. resourceslices
      get core serviceaccounts
    system:node-bootstrapper
      read,create certificates. certificatesigningrequests
    system:node-problem-detector
      get core nodes
      patch core nodes/status
      events
    system:node-proxier
      subjects User=system:kube-proxy
      list,watch core endpoints,services
      read core nodes
      events
      list,watch networking. servicecidrs
      list,watch discovery. endpointslices
    system:persistent-volume-provisioner
      read,create,delete core persistentvolumes
      read,update core persistentvolumeclaims
      read storage. storageclasses
      watch core events
      events
    system:public-info-viewer
      subjects Group=system:authenticated Group=system:unauthenticated
      get url /healthz,/livez,/readyz,/version,/version/
    system:service-account-issuer-discovery
      subjects Group=system:serviceaccounts
      get url /.well-known/openid-configuration,/.well-known/openid-configuration/,/openid/v1/jwks,/openid/v1/jwks/
    system:volume-scheduler
      subjects User=system:kube-scheduler
      read,patch,update core persistentvolumes
      read storage. storageclasses
      read,patch,update core persistentvolumeclaims
    view
      gathers
      joins edit
    kube-public/system:controller:bootstrap-signer
      controller
      read core configmaps
      update core configmaps cluster-info
      events
    kube-system/extension-apiserver-authentication-reader
      binding system::extension-apiserver-authentication-reader
      subjects User=system:kube-controller-manager User=system:kube-scheduler
      read core configmaps extension-apiserver-authentication
    kube-system/system::leader-locking-kube-controller-manager
      subjects User=system:kube-controller-manager ServiceAccount=kube-controller-manager
      subjects ServiceAccount=leader-election-controller
      watch core configmaps
      get,update core configmaps kube-controller-manager
      read,create,update coordination. leases
      read,create,update coordination. leasecandidates
    kube-system/system::leader-locking-kube-scheduler
      subjects User=system:kube-scheduler ServiceAccount=kube-scheduler
      watch core configmaps
      get,update core configmaps kube-scheduler
      read,create,update coordination. leases
      read,create,update coordination. leasecandidates
    kube-system/system:controller:bootstrap-signer
      controller
      read core secrets
    kube-system/system:controller:cloud-provider
      controller
      read,create core configmaps
    kube-system/system:controller:token-cleaner
      controller
      read,delete core secrets
      events
    """

  /// What later versions add to ClusterRoles, written as in ``table``.
  static let additions: KeyValuePairs<Feature, String> = [
    .eventsGroupInStandardRoles: """
    system:aggregate-to-edit
      write events. events
    system:aggregate-to-view
      read events. events
    system:node
      create,patch,update events. events
    """,
    .clusterTrustBundle: """
    system:cluster-trust-bundle-discovery
      read certificates. clustertrustbundles
      subjects Group=system:serviceaccounts
    system:controller:kube-apiserver-serving-clustertrustbundle-publisher
      controller
      attest certificates. signers kubernetes.io/kube-apiserver-serving
      create,delete,list,update,watch certificates. clustertrustbundles
      events
    system:node
      read certificates. clustertrustbundles
    """,
    .podCertificateRequest: """
    system:controller:podcertificaterequestcleaner
      controller
      read,delete certificates. podcertificaterequests
    system:node
      read,create certificates. podcertificaterequests
    """,
    .storageVersionMigrator: """
    system:controller:storage-version-migrator-controller
      controller
      list,patch * *
      get apiextensions. customresourcedefinitions
      patch apiextensions. customresourcedefinitions/status
      update storagemigration. storageversionmigrations/status
    """,
    .componentFlagz: """
    system:monitoring
      get url /flagz
    """,
    .componentStatusz: """
    system:monitoring
      get url /statusz
    system:kubelet-api-admin
      * core nodes/statusz
    """,
    .nodeControllerLeaseCircuitBreaker: """
    system:controller:node-controller
      read coordination. leases
    """,
    .persistentVolumeClaimUnusedSinceTime: """
    system:controller:pvc-protection-controller
      update core persistentvolumeclaims/status
    """,
    .draExtendedResource: """
    system:kube-scheduler
      create,delete resource. resourceclaims
    """,
    .draResourceClaimGranularStatusAuthorization: """
    system:kube-scheduler
      patch,update resource. resourceclaims/binding
    system:controller:resource-claim-controller
      patch,update resource. resourceclaims/binding
    """,
    .draDeviceTaints: """
    system:controller:device-taint-eviction-controller
      controller
      read,delete core pods
      patch,update core pods/status
      read resource. deviceclasses,resourceclaims,resourceslices
      events
    """,
    .draDeviceTaintRules: """
    system:kube-scheduler
      read resource. devicetaintrules
    system:controller:device-taint-eviction-controller
      read resource. devicetaintrules
      patch,update resource. devicetaintrules/status
    """,
  ]
}
