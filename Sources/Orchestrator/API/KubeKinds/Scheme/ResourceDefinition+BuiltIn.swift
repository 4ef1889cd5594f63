import CommonKinds
import KubeAPI
import KubeSchema
import Primitives

extension ResourceDefinition {
  /// The built-in kinds, in discovery's order.
  public static var builtIn: [ResourceDefinition] { Scheme.builtIn.resources }

  /// The kinds of all versions of Kubernetes. `Scheme.builtIn(at:)` fits them to one.
  static let declared: [ResourceDefinition] =
    core + apps + autoscaling + batch + others + networking + access + storageClasses
    + storageDrivers + webhooks + mutatingPolicies + [runtimeClass] + devices + flowControl + [apiService]

  /// Validates a pod from a kubelet's manifest file.
  public func validate(staticPod pod: Value) throws(StatusError) {
    try validate(pod, by: CommonStrategy.staticPod.at(version))
  }

  static let readAndWrite = ["get", "patch", "update"]

  static func schema(_ name: String) -> Schema {
    guard let schema = SchemaCatalog.kubernetes.schema(named: name) else {
      invariantFailure("no schema \(name)")
    }
    return schema
  }

  static func kind(_ group: String, _ kind: String) -> GroupVersionKind {
    GroupVersionKind(group: group, version: "v1", kind: kind)
  }

  static func status(_ kind: GroupVersionKind) -> Subresource {
    Subresource(name: "status", kind: kind, verbs: readAndWrite)
  }

  /// Requests of any method for what a pod, a Service or a node serves.
  private static func proxy(_ options: String) -> Subresource {
    Subresource(
      name: "proxy", kind: kind("", options), verbs: ["create", "delete", "get", "patch", "update"])
  }

  private static let scale = Subresource(
    name: "scale", kind: kind("autoscaling", "Scale"), verbs: readAndWrite)

  // MARK: core/v1

  private static let core: [ResourceDefinition] = [
    ResourceDefinition(
      kind: kind("", "Binding"), plural: "bindings", isNamespaced: true, verbs: ["create"],
      schema: schema("core.v1.Binding"), isStored: false),
    ResourceDefinition(
      kind: kind("", "ComponentStatus"), plural: "componentstatuses", shortNames: ["cs"],
      isNamespaced: false, verbs: ["get", "list"], schema: schema("core.v1.ComponentStatus"),
      printer: .componentStatus, isStored: false,
      deprecation: "v1 ComponentStatus is deprecated in v1.19+"),
    ResourceDefinition(
      kind: kind("", "ConfigMap"), plural: "configmaps", shortNames: ["cm"], isNamespaced: true,
      schema: schema("core.v1.ConfigMap"), printer: .configMap, strategy: CommonStrategy.configMap),
    ResourceDefinition(
      kind: kind("", "Endpoints"), plural: "endpoints", shortNames: ["ep"], isNamespaced: true,
      storagePrefix: "services/endpoints", schema: schema("core.v1.Endpoints"),
      printer: .endpoints, strategy: CommonStrategy.endpoints,
      deprecation: "v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice"),
    ResourceDefinition(
      kind: kind("", "Event"), plural: "events", shortNames: ["ev"], isNamespaced: true,
      schema: schema("core.v1.Event"), selectableFields: eventFields, printer: .event,
      strategy: CommonStrategy.event),
    ResourceDefinition(
      kind: kind("", "LimitRange"), plural: "limitranges", shortNames: ["limits"], isNamespaced: true,
      schema: schema("core.v1.LimitRange"), strategy: LimitRangeStrategy()),
    ResourceDefinition(
      kind: kind("", "Namespace"), plural: "namespaces", shortNames: ["ns"], isNamespaced: false,
      verbs: allVerbs.filter { $0 != "deletecollection" },
      subresources: [
        Subresource(name: "finalize", kind: kind("", "Namespace"), verbs: ["update"]),
        status(kind("", "Namespace")),
      ],
      schema: schema("core.v1.Namespace"),
      selectableFields: [
        SelectableField("status.phase"),
        SelectableField("name") { $0["metadata"]["name"].string ?? "" },
      ], printer: .namespace, strategy: CommonStrategy.namespace),
    ResourceDefinition(
      kind: kind("", "Node"), plural: "nodes", shortNames: ["no"], isNamespaced: false,
      storagePrefix: "minions",
      subresources: [
        proxy("NodeProxyOptions"),
        status(kind("", "Node")),
      ],
      schema: schema("core.v1.Node"),
      selectableFields: [SelectableField("spec.unschedulable", default: "false")],
      printer: .node, strategy: CommonStrategy.node),
    ResourceDefinition(
      kind: kind("", "PersistentVolumeClaim"), plural: "persistentvolumeclaims",
      shortNames: ["pvc"], isNamespaced: true,
      subresources: [status(kind("", "PersistentVolumeClaim"))],
      schema: schema("core.v1.PersistentVolumeClaim"), printer: .persistentVolumeClaim,
      strategy: CommonStrategy.persistentVolumeClaim),
    ResourceDefinition(
      kind: kind("", "PersistentVolume"), plural: "persistentvolumes", shortNames: ["pv"],
      isNamespaced: false, subresources: [status(kind("", "PersistentVolume"))],
      schema: schema("core.v1.PersistentVolume"), printer: .persistentVolume,
      strategy: CommonStrategy.persistentVolume),
    ResourceDefinition(
      kind: kind("", "Pod"), plural: "pods", shortNames: ["po"], categories: ["all"],
      isNamespaced: true,
      subresources: [
        Subresource(
          name: "attach", kind: kind("", "PodAttachOptions"), verbs: ["create", "get"]),
        Subresource(name: "binding", kind: kind("", "Binding"), verbs: ["create"]),
        Subresource(
          name: "ephemeralcontainers", kind: kind("", "Pod"), verbs: readAndWrite),
        Subresource(name: "eviction", kind: kind("policy", "Eviction"), verbs: ["create"]),
        Subresource(name: "exec", kind: kind("", "PodExecOptions"), verbs: ["create", "get"]),
        Subresource(name: "log", kind: kind("", "Pod"), verbs: ["get"]),
        Subresource(
          name: "portforward", kind: kind("", "PodPortForwardOptions"), verbs: ["create", "get"]),
        proxy("PodProxyOptions"),
        Subresource(name: "resize", kind: kind("", "Pod"), verbs: readAndWrite),
        status(kind("", "Pod")),
      ],
      schema: schema("core.v1.Pod"), selectableFields: podFields, printer: .pod,
      strategy: CommonStrategy.pod),
    ResourceDefinition(
      kind: kind("", "PodTemplate"), plural: "podtemplates", isNamespaced: true,
      schema: schema("core.v1.PodTemplate"), printer: .podTemplate,
      strategy: CommonStrategy.podTemplate),
    ResourceDefinition(
      kind: kind("", "ReplicationController"), plural: "replicationcontrollers",
      shortNames: ["rc"], categories: ["all"], isNamespaced: true,
      storagePrefix: "controllers", subresources: [scale, status(kind("", "ReplicationController"))],
      schema: schema("core.v1.ReplicationController"),
      selectableFields: [SelectableField("status.replicas", default: "0")], printer: .replicaSet,
      strategy: CommonStrategy.replicationController),
    ResourceDefinition(
      kind: kind("", "ResourceQuota"), plural: "resourcequotas", shortNames: ["quota"], isNamespaced: true,
      subresources: [status(kind("", "ResourceQuota"))], schema: schema("core.v1.ResourceQuota"),
      printer: .resourceQuota, strategy: CommonStrategy.resourceQuota),
    ResourceDefinition(
      kind: kind("", "Secret"), plural: "secrets", isNamespaced: true,
      schema: schema("core.v1.Secret"), selectableFields: [SelectableField("type")],
      printer: .secret, strategy: CommonStrategy.secret),
    ResourceDefinition(
      kind: kind("", "ServiceAccount"), plural: "serviceaccounts", shortNames: ["sa"],
      isNamespaced: true,
      subresources: [
        Subresource(
          name: "token", kind: kind("authentication.k8s.io", "TokenRequest"), verbs: ["create"])
      ],
      schema: schema("core.v1.ServiceAccount"), printer: .serviceAccount,
      strategy: CommonStrategy.serviceAccount),
    ResourceDefinition(
      kind: kind("", "Service"), plural: "services", shortNames: ["svc"], categories: ["all"],
      isNamespaced: true, storagePrefix: "services/specs",
      subresources: [proxy("ServiceProxyOptions"), status(kind("", "Service"))],
      schema: schema("core.v1.Service"),
      selectableFields: [SelectableField("spec.clusterIP"), SelectableField("spec.type")],
      printer: .service, strategy: CommonStrategy.service),
  ]

  private static let podFields: [SelectableField] = [
    SelectableField("spec.nodeName"),
    SelectableField("spec.restartPolicy"),
    SelectableField("spec.schedulerName"),
    SelectableField("spec.serviceAccountName"),
    SelectableField("spec.hostNetwork", default: "false"),
    SelectableField("status.phase"),
    SelectableField("status.podIP"),
    SelectableField("status.podIPs") { $0["status"]["podIPs"][0]["ip"].string ?? "" },
    SelectableField("status.nominatedNodeName"),
  ]

  private static let eventFields: [SelectableField] =
    ["kind", "namespace", "name", "uid", "apiVersion", "resourceVersion", "fieldPath"]
    .map { SelectableField("involvedObject.\($0)") }
    + [
      SelectableField("reason"),
      SelectableField("reportingComponent"),
      SelectableField("source") { event in
        let source = event["source"]["component"].string ?? ""
        return source.isEmpty ? event["reportingComponent"].string ?? "" : source
      },
      SelectableField("type"),
    ]

  // MARK: apps/v1

  private static let apps: [ResourceDefinition] = [
    ResourceDefinition(
      kind: kind("apps", "ControllerRevision"), plural: "controllerrevisions", isNamespaced: true,
      schema: schema("apps.v1.ControllerRevision"), printer: .controllerRevision,
      strategy: CommonStrategy.controllerRevision),
    ResourceDefinition(
      kind: kind("apps", "DaemonSet"), plural: "daemonsets", shortNames: ["ds"],
      categories: ["all"], isNamespaced: true, subresources: [status(kind("apps", "DaemonSet"))],
      schema: schema("apps.v1.DaemonSet"), printer: .daemonSet, strategy: CommonStrategy.daemonSet),
    ResourceDefinition(
      kind: kind("apps", "Deployment"), plural: "deployments", shortNames: ["deploy"],
      categories: ["all"], isNamespaced: true,
      subresources: [scale, status(kind("apps", "Deployment"))],
      schema: schema("apps.v1.Deployment"), printer: .deployment, strategy: CommonStrategy.deployment),
    ResourceDefinition(
      kind: kind("apps", "ReplicaSet"), plural: "replicasets", shortNames: ["rs"],
      categories: ["all"], isNamespaced: true,
      subresources: [scale, status(kind("apps", "ReplicaSet"))],
      schema: schema("apps.v1.ReplicaSet"),
      selectableFields: [SelectableField("status.replicas", default: "0")], printer: .replicaSet,
      strategy: CommonStrategy.replicaSet),
    ResourceDefinition(
      kind: kind("apps", "StatefulSet"), plural: "statefulsets", shortNames: ["sts"],
      categories: ["all"], isNamespaced: true,
      subresources: [scale, status(kind("apps", "StatefulSet"))],
      schema: schema("apps.v1.StatefulSet"), printer: .statefulSet,
      strategy: CommonStrategy.statefulSet),
  ]

  // MARK: autoscaling/v2 and v1

  private static let autoscaling: [ResourceDefinition] = {
    let newest = GroupVersionKind(group: "autoscaling", version: "v2", kind: "HorizontalPodAutoscaler")
    func autoscaler(
      _ kind: GroupVersionKind, _ storage: StorageForm, _ printer: TablePrinter, _ strategy: any ResourceStrategy
    ) -> ResourceDefinition {
      ResourceDefinition(
        kind: kind, plural: "horizontalpodautoscalers", shortNames: ["hpa"], categories: ["all"], isNamespaced: true,
        storage: storage, subresources: [status(kind)],
        schema: schema("autoscaling.\(kind.version).HorizontalPodAutoscaler"), printer: printer, strategy: strategy)
    }
    return [
      autoscaler(newest, StorageForm(kind: newest), .horizontalPodAutoscaler, CommonStrategy.horizontalPodAutoscaler),
      autoscaler(
        kind("autoscaling", "HorizontalPodAutoscaler"),
        StorageForm(kind: newest, encode: AutoscalerConversion.toSecond, decode: AutoscalerConversion.toFirst),
        .horizontalPodAutoscalerVersion1, CommonStrategy.horizontalPodAutoscalerVersion1),
    ]
  }()

  // MARK: batch/v1

  private static let batch: [ResourceDefinition] = [
    ResourceDefinition(
      kind: kind("batch", "CronJob"), plural: "cronjobs", shortNames: ["cj"], categories: ["all"],
      isNamespaced: true, subresources: [status(kind("batch", "CronJob"))],
      schema: schema("batch.v1.CronJob"), printer: .cronJob, strategy: CommonStrategy.cronJob),
    ResourceDefinition(
      kind: kind("batch", "Job"), plural: "jobs", categories: ["all"], isNamespaced: true,
      subresources: [status(kind("batch", "Job"))], schema: schema("batch.v1.Job"),
      selectableFields: [
        SelectableField("status.successful") {
          String($0["status"]["succeeded"].integer ?? 0)
        }
      ], printer: .job, strategy: CommonStrategy.job),
  ]

  // MARK: The other groups

  /// A question that the server answers and doesn't store.
  private static func review(
    _ group: String, _ name: String, _ plural: String, isNamespaced: Bool = false
  ) -> ResourceDefinition {
    let prefix = group.split(separator: ".").first.map(String.init) ?? ""
    return ResourceDefinition(
      kind: kind(group, name), plural: plural, isNamespaced: isNamespaced, verbs: ["create"],
      schema: schema("\(prefix).v1.\(name)"), isStored: false)
  }

  /// What the nodes answer themselves, and nobody stores.
  public static let metricsGroup = "metrics.k8s.io"

  private static func metrics(
    _ name: String, _ plural: String, isNamespaced: Bool, version: String = "v1beta1"
  ) -> ResourceDefinition {
    ResourceDefinition(
      kind: GroupVersionKind(group: metricsGroup, version: version, kind: name), plural: plural,
      singular: "", isNamespaced: isNamespaced, storagePrefix: "\(metricsGroup)/\(plural)",
      verbs: ["get", "list"], schema: schema("metrics.\(version).\(name)"),
      printer: version == "v1" ? .resourceMetrics : .standard, isStored: false)
  }

  private static let others: [ResourceDefinition] = [
    ResourceDefinition(
      kind: kind("apiextensions.k8s.io", "CustomResourceDefinition"),
      plural: "customresourcedefinitions", shortNames: ["crd", "crds"],
      categories: ["api-extensions"], isNamespaced: false,
      storagePrefix: "apiextensions.k8s.io/customresourcedefinitions",
      subresources: [status(kind("apiextensions.k8s.io", "CustomResourceDefinition"))],
      schema: schema("apiextensions.v1.CustomResourceDefinition"),
      strategy: CustomResourceDefinitionStrategy()),
    review("authentication.k8s.io", "SelfSubjectReview", "selfsubjectreviews"),
    review("authentication.k8s.io", "TokenReview", "tokenreviews"),
    review(
      "authorization.k8s.io", "LocalSubjectAccessReview", "localsubjectaccessreviews",
      isNamespaced: true),
    review("authorization.k8s.io", "SelfSubjectAccessReview", "selfsubjectaccessreviews"),
    review("authorization.k8s.io", "SelfSubjectRulesReview", "selfsubjectrulesreviews"),
    review("authorization.k8s.io", "SubjectAccessReview", "subjectaccessreviews"),
    ResourceDefinition(
      kind: kind("certificates.k8s.io", "CertificateSigningRequest"),
      plural: "certificatesigningrequests", shortNames: ["csr"], isNamespaced: false,
      subresources: [
        Subresource(
          name: "approval", kind: kind("certificates.k8s.io", "CertificateSigningRequest"),
          verbs: readAndWrite),
        status(kind("certificates.k8s.io", "CertificateSigningRequest")),
      ],
      schema: schema("certificates.v1.CertificateSigningRequest"),
      selectableFields: [SelectableField("spec.signerName")], printer: .certificateSigningRequest,
      strategy: CertificateSigningRequestStrategy()),
    clusterTrustBundle, podCertificateRequest,
    ResourceDefinition(
      kind: kind("coordination.k8s.io", "Lease"), plural: "leases", isNamespaced: true,
      schema: schema("coordination.v1.Lease"), printer: .lease, strategy: CommonStrategy.lease),
    ResourceDefinition(
      kind: kind("discovery.k8s.io", "EndpointSlice"), plural: "endpointslices",
      isNamespaced: true, schema: schema("discovery.v1.EndpointSlice"), printer: .endpointSlice,
      strategy: CommonStrategy.endpointSlice),
    ResourceDefinition(
      kind: kind("events.k8s.io", "Event"), plural: "events", shortNames: ["ev"],
      isNamespaced: true,
      storage: StorageForm(
        kind: kind("", "Event"), encode: EventConversion.toCore, decode: EventConversion.fromCore),
      schema: schema("events.v1.Event"), selectableFields: regardingFields,
      printer: .regardingEvent, strategy: CommonStrategy.regardingEvent),
    metrics("NodeMetrics", "nodes", isNamespaced: false),
    metrics("PodMetrics", "pods", isNamespaced: true),
    metrics("NodeMetrics", "nodes", isNamespaced: false, version: "v1"),
    metrics("PodMetrics", "pods", isNamespaced: true, version: "v1"),
    ResourceDefinition(
      kind: kind("policy", "PodDisruptionBudget"), plural: "poddisruptionbudgets",
      shortNames: ["pdb"], isNamespaced: true,
      subresources: [status(kind("policy", "PodDisruptionBudget"))],
      schema: schema("policy.v1.PodDisruptionBudget"), printer: .podDisruptionBudget,
      strategy: CommonStrategy.podDisruptionBudget),
    ResourceDefinition(
      kind: kind("scheduling.k8s.io", "PriorityClass"), plural: "priorityclasses",
      shortNames: ["pc"], isNamespaced: false, schema: schema("scheduling.v1.PriorityClass"),
      printer: .priorityClass, strategy: CommonStrategy.priorityClass),
    storageVersionMigration,
  ]

  private static let regardingFields: [SelectableField] =
    ["kind", "namespace", "name", "uid", "apiVersion", "resourceVersion", "fieldPath"]
    .map { SelectableField("regarding.\($0)") }
    + [
      SelectableField("reason"), SelectableField("reportingController"), SelectableField("type"),
    ]
}
