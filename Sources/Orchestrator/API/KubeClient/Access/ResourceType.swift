import KubeAPI
import Primitives

/// A kind of object as a client addresses it.
public struct ResourceType: Sendable, Hashable {
  public let kind: GroupVersionKind
  public let plural: String
  public let isNamespaced: Bool

  public init(_ kind: GroupVersionKind, plural: String, isNamespaced: Bool) {
    self.kind = kind
    self.plural = plural
    self.isNamespaced = isNamespaced
  }

  /// A custom kind, in the version in which its objects are stored, or in another one where that isn't served.
  public init(_ definition: CustomResourceDefinitionView) {
    self.init(
      GroupVersionKind(
        group: definition.group, version: definition.servedVersion, kind: definition.kind),
      plural: definition.plural, isNamespaced: definition.isNamespaced)
  }

  private static func core(_ kind: String, _ plural: String, namespaced: Bool = true)
    -> ResourceType
  {
    ResourceType(
      GroupVersionKind(group: "", version: "v1", kind: kind), plural: plural,
      isNamespaced: namespaced)
  }

  private static func v1(_ group: String, _ kind: String, _ plural: String) -> ResourceType {
    ResourceType(
      GroupVersionKind(group: group, version: "v1", kind: kind), plural: plural, isNamespaced: true)
  }

  private static func storage(_ kind: String, _ plural: String) -> ResourceType {
    ResourceType(
      GroupVersionKind(group: "storage.k8s.io", version: "v1", kind: kind), plural: plural, isNamespaced: false)
  }

  private static func resource(_ kind: String, _ plural: String, namespaced: Bool = true) -> ResourceType {
    ResourceType(
      GroupVersionKind(group: "resource.k8s.io", version: "v1", kind: kind), plural: plural, isNamespaced: namespaced)
  }

  public static let resourceClaims: ResourceType = resource("ResourceClaim", "resourceclaims")
  public static let resourceClaimTemplates: ResourceType = resource("ResourceClaimTemplate", "resourceclaimtemplates")
  public static let resourceSlices: ResourceType = resource("ResourceSlice", "resourceslices", namespaced: false)
  public static let deviceClasses: ResourceType = resource("DeviceClass", "deviceclasses", namespaced: false)
  public static let deviceTaintRules: ResourceType = resource("DeviceTaintRule", "devicetaintrules", namespaced: false)
  public static let pods = core("Pod", "pods")
  public static let nodes = core("Node", "nodes", namespaced: false)
  public static let namespaces = core("Namespace", "namespaces", namespaced: false)
  public static let configMaps = core("ConfigMap", "configmaps")
  public static let secrets = core("Secret", "secrets")
  public static let serviceAccounts = core("ServiceAccount", "serviceaccounts")
  public static let volumeClaims = core("PersistentVolumeClaim", "persistentvolumeclaims")
  public static let volumes = core("PersistentVolume", "persistentvolumes", namespaced: false)
  public static let events = core("Event", "events")
  public static let services = core("Service", "services")
  public static let endpoints = core("Endpoints", "endpoints")
  public static let replicationControllers = core("ReplicationController", "replicationcontrollers")
  public static let resourceQuotas = core("ResourceQuota", "resourcequotas")
  public static let daemonSets = v1("apps", "DaemonSet", "daemonsets")
  public static let statefulSets = v1("apps", "StatefulSet", "statefulsets")
  public static let controllerRevisions = v1("apps", "ControllerRevision", "controllerrevisions")
  public static let jobs = v1("batch", "Job", "jobs")
  public static let cronJobs = v1("batch", "CronJob", "cronjobs")
  public static let serviceCIDRs = ResourceType(
    GroupVersionKind(group: "networking.k8s.io", version: "v1", kind: "ServiceCIDR"), plural: "servicecidrs",
    isNamespaced: false)
  public static let endpointSlices = v1("discovery.k8s.io", "EndpointSlice", "endpointslices")
  public static let networkPolicies: ResourceType = v1("networking.k8s.io", "NetworkPolicy", "networkpolicies")
  public static let disruptionBudgets = v1(
    "policy", "PodDisruptionBudget", "poddisruptionbudgets")
  public static let deployments = v1("apps", "Deployment", "deployments")
  public static let replicaSets = v1("apps", "ReplicaSet", "replicasets")
  public static let certificateSigningRequests = ResourceType(
    GroupVersionKind(group: "certificates.k8s.io", version: "v1", kind: "CertificateSigningRequest"),
    plural: "certificatesigningrequests", isNamespaced: false)
  public static let clusterTrustBundles: ResourceType = ResourceType(
    GroupVersionKind(group: "certificates.k8s.io", version: "v1", kind: "ClusterTrustBundle"),
    plural: "clustertrustbundles", isNamespaced: false)
  public static let podCertificateRequests: ResourceType = v1(
    "certificates.k8s.io", "PodCertificateRequest", "podcertificaterequests")
  public static let customResourceDefinitions = ResourceType(
    GroupVersionKind(
      group: "apiextensions.k8s.io", version: "v1", kind: "CustomResourceDefinition"),
    plural: "customresourcedefinitions", isNamespaced: false)
  public static let storageClasses = storage("StorageClass", "storageclasses")
  public static let csiDrivers = storage("CSIDriver", "csidrivers")
  public static let csiNodes = storage("CSINode", "csinodes")
  public static let volumeAttachments = storage("VolumeAttachment", "volumeattachments")
  public static let volumeAttributesClasses = storage("VolumeAttributesClass", "volumeattributesclasses")
  public static let storageCapacities = v1("storage.k8s.io", "CSIStorageCapacity", "csistoragecapacities")
  public static let runtimeClasses = ResourceType(
    GroupVersionKind(group: "node.k8s.io", version: "v1", kind: "RuntimeClass"),
    plural: "runtimeclasses", isNamespaced: false)
  public static let leases = v1("coordination.k8s.io", "Lease", "leases")
  public static let autoscalers = ResourceType(
    GroupVersionKind(group: "autoscaling", version: "v2", kind: "HorizontalPodAutoscaler"),
    plural: "horizontalpodautoscalers", isNamespaced: true)
  /// What pods use: can be got and listed, not watched.
  public static let podMetrics = ResourceType(
    GroupVersionKind(group: "metrics.k8s.io", version: "v1beta1", kind: "PodMetrics"), plural: "pods",
    isNamespaced: true)
  public static let podMetricsV1: ResourceType = v1("metrics.k8s.io", "PodMetrics", "pods")
  public static let storageVersionMigrations: ResourceType = ResourceType(
    GroupVersionKind(group: "storagemigration.k8s.io", version: "v1", kind: "StorageVersionMigration"),
    plural: "storageversionmigrations", isNamespaced: false)

  /// The path of the collection, in one namespace or (nil) in all.
  public func path(namespace: String? = nil) -> String { url(namespace: namespace).text }

  /// The path of one object, or of one of its subresources.
  public func path(namespace: String?, name: String, subresource: String? = nil) -> String {
    url(namespace: namespace, name: name, subresource: subresource).text
  }

  /// Either path in the form for requests, which refuses names that would address something else.
  public func url(namespace: String?, name: String? = nil, subresource: String? = nil) -> URLPath {
    var path: URLPath = URLPath(kind.groupVersion)
    if isNamespaced, let namespace {
      path.append("namespaces")
      path.append(namespace, as: "namespace")
    }
    path.append(plural, as: "resource")
    guard let name else { return path }
    path.append(name, as: "resource name")
    if let subresource { path.append(subresource, as: "subresource") }
    return path
  }
}

/// Which object: its namespace (empty where the kind has none) and name.
public struct ObjectKey: Sendable, Hashable, Comparable, CustomStringConvertible {
  public var namespace: String
  public var name: String

  public init(namespace: String, name: String) {
    self.namespace = namespace
    self.name = name
  }

  public init(_ object: Value) {
    namespace = object["metadata"]["namespace"].string ?? ""
    name = object["metadata"]["name"].string ?? ""
  }

  /// Two Roles' names may differ only in their Unicode normalization. Namespaces are ASCII.
  public static func == (left: ObjectKey, right: ObjectKey) -> Bool {
    left.name.hasSameBytes(as: right.name) && left.namespace == right.namespace
  }

  public static func < (left: ObjectKey, right: ObjectKey) -> Bool {
    (left.namespace, left.name) < (right.namespace, right.name)
  }

  public var description: String { namespace.isEmpty ? name : "\(namespace)/\(name)" }
}
