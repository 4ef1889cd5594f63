import CommonKinds
import IngressRules
import KubeAPI
import KubeKinds
import KubeSchema
import Primitives

/// The built-in admission plugins that look at other objects. `WriteStep` has their order.
///
/// | step | what |
/// |---|---|
/// | admit | a new object's namespace exists and isn't on its way out; some namespaces stay |
/// | mutate | a pod's service account, tolerations, priority, runtime class and amounts; a claim's and an ingress's class, and what keeps volumes in use; what keeps pods off new nodes |
/// | mutateUpdate | a pod keeps its default tolerations and its priority; a resize gets the limit ranges' defaults; an ingress keeps the protections of ingress-nginx's ConfigMap |
/// | validateMutated | ServiceAccount and RuntimeClass, for a new pod that a policy or a webhook has changed |
/// | admitAmounts | pods and claims ask for what the namespace's limit ranges allow |
/// | admitPriorityClass | one priority class at most is the default |
/// | admitSecurity | pods do no more than the namespace's labels allow, and these can be read |
package struct Admission: Sendable {
  /// Finds another object by resource, namespace and name, in its served form.
  typealias Find =
    @Sendable (_ group: String, _ plural: String, _ namespace: String, _ name: String)
    async throws(StatusError) -> Value?

  /// How long pods stay on a node that is in trouble, in seconds. Source: Kubernetes, "kube-apiserver".
  package struct Tolerations: Sendable, Equatable {
    /// Of nodes that say so themselves: `--default-not-ready-toleration-seconds`.
    var notReadySeconds: Int64 = 300
    /// Of nodes that don't answer: `--default-unreachable-toleration-seconds`.
    var unreachableSeconds: Int64 = 300

    package init(notReadySeconds: Int64 = 300, unreachableSeconds: Int64 = 300) {
      self.notReadySeconds = notReadySeconds
      self.unreachableSeconds = unreachableSeconds
    }
  }

  enum Limits {
    /// How many of a namespace's pods are judged anew when its labels ask for more. Source: Kubernetes.
    static let judgedPods = 3_000
  }

  var tolerations = Tolerations()
  /// Whether new pods get a service account.
  var givesServiceAccounts = true
  let find: Find
  /// The storage classes that there are.
  var storageClasses: @Sendable () -> [Value] = { [] }
  /// The limit ranges of a namespace.
  var limitRanges: @Sendable (_ namespace: String) -> [Value] = { _ in [] }
  /// The first pods of a namespace, and how many it has.
  var pods: @Sendable (_ namespace: String, _ limit: Int) -> (first: [Value], count: Int) = { _, _ in ([], 0) }
  /// The ingress classes that there are.
  var ingressClasses: @Sendable () -> [Value] = { [] }
  /// The ConfigMaps that ingress-nginx usually has.
  var nginxConfigMaps: @Sendable () -> [Value] = { [] }
  /// The priority classes that there are.
  var priorityClasses: @Sendable () -> [Value] = { [] }
  /// The labels of a node; null where the cache has no such node.
  var nodeLabels: @Sendable (_ name: String) -> Value = { _ in .null }
  /// Whether the cache has a namespace in the phase `Terminating`.
  var isTerminating: @Sendable (_ namespace: String) -> Bool = { _ in false }
  var podSecurity: PodSecuritySettings = PodSecuritySettings()

  /// Namespaces that can't be deleted.
  static let lastingNamespaces: Set<String> = ["default", "kube-public", "kube-system"]

  // MARK: Mutation

  /// - Parameter random: for the end of a volume's name; asked only where one is made.
  func mutate(
    _ object: inout Value, of resource: ResourceDefinition, namespace: String,
    random: () -> RandomSource
  ) async throws(StatusError) {
    switch (resource.kind.group, resource.plural) {
    case ("", "pods"): break
    case ("", "nodes"): return Self.taint(&object)
    case ("", "persistentvolumeclaims"): return mutateClaim(&object)
    case ("networking.k8s.io", "ingresses"):
      mutateIngress(&object)
      return NginxConfigMap.follow(nginxConfigMaps, in: &object, among: ingressClasses())
    case ("", "persistentvolumes"): return Self.add(VolumeView.protection, to: &object)
    case ("storage.k8s.io", "volumeattributesclasses"): return Self.add("kubernetes.io/vac-protection", to: &object)
    case ("resource.k8s.io", "resourceclaims"), ("resource.k8s.io", "resourceclaimtemplates"):
      let spec: Value = resource.plural == "resourceclaims" ? object["spec"] : object["spec"]["spec"]
      return try await admitAdminAccess(
        object, spec["devices"]["requests"].elements.map { $0["exactly"] }, at: "spec.devices.requests", of: resource,
        namespace: namespace)
    default: return
    }
    if givesServiceAccounts {
      var source = random()
      try await ServiceAccountAdmission(find: find, pods: resource.groupResource)
        .mutate(&object, namespace: namespace, random: &source)
    }
    addTolerations(&object)
    addTopologyLabels(of: object["spec"]["nodeName"].string, to: &object, in: resource.version)
    try await setPriority(&object, resource)
    try await applyRuntimeClass(&object, resource)
    LimitRanges(limitRanges(namespace)).complete(&object)
    // Each container has got a mount and amounts.
    try object.checkGrowth("after admission plugins ran")
  }

  /// An update keeps what admission gave an object, where the client sends the object as it once created it.
  func mutateUpdate(_ object: inout Value, from old: Value, of resource: ResourceDefinition, subresource: String) {
    if resource.isPod {
      mutatePodUpdate(&object, from: old, subresource: subresource)
    } else if resource.plural == "ingresses", resource.kind.group == "networking.k8s.io", subresource.isEmpty {
      keepNginxProtections(of: old, in: &object)
    }
  }

  private func mutatePodUpdate(_ pod: inout Value, from old: Value, subresource: String) {
    if subresource == "resize", !PodView(old).isBeingDeleted {
      LimitRanges(limitRanges(PodView(old).namespace)).complete(&pod)
    }
    guard subresource.isEmpty else { return }
    if pod["spec"]["tolerations"] != old["spec"]["tolerations"] { addTolerations(&pod) }
    for key in ["priority", "preemptionPolicy"] { pod["spec"].setDefault(key, to: old["spec"][key]) }
  }

  /// Admin access reaches devices that others use: only namespaces with a label allow it. Source: Kubernetes, "Dynamic
  /// Resource Allocation", admin access.
  func admitAdminAccess(
    _ object: Value, _ entries: [Value], at path: String, of resource: ResourceDefinition, namespace: String
  ) async throws(StatusError) {
    let label = "resource.kubernetes.io/admin-access"
    guard let index = entries.firstIndex(where: { $0["adminAccess"] == true }),
      try await find("", "namespaces", "", namespace)?["metadata"]["labels"][label].string != "true"
    else { return }
    let rule = "admin access to devices requires the `\(label): true` label on the containing namespace"
    throw .invalid(
      resource.kind, name: Self.nameForRefusals(of: object),
      [.forbidden(FieldPath(path).index(index).child("adminAccess"), rule)])
  }

  /// A claim that names no class gets the default one: of several the newest. Source: Kubernetes, "Storage Classes".
  private func mutateClaim(_ claim: inout Value) {
    Self.add(VolumeClaimView.protection, to: &claim)
    guard VolumeClaimView(claim).takesDefaultClass else { return }
    let newest = StorageClassView.newest(storageClasses().map(StorageClassView.init).filter(\.isDefault))
    if let newest { claim["spec"]["storageClassName"] = Value(newest.name) }
  }

  /// An ingress that names no class gets the default one, too. Source: Kubernetes, "Ingress", "Default IngressClass".
  private func mutateIngress(_ ingress: inout Value) {
    guard ingress["spec"]["ingressClassName"].isNull,
      !ingress["metadata"]["annotations"].has("kubernetes.io/ingress.class")
    else { return }
    let defaults = ingressClasses().map(AnyObjectView.init).filter {
      $0.annotations["ingressclass.kubernetes.io/is-default-class"] == "true"
    }
    if let newest = AnyObjectView.newest(defaults) {
      ingress["spec"]["ingressClassName"] = Value(newest.name)
    }
  }

  /// A site that only ingress-nginx's ConfigMap protects must not become public through a full update. The controller
  /// renews an existing copy, so that this server's cache never undoes a newer one.
  private func keepNginxProtections(of old: Value, in ingress: inout Value) {
    NginxConfigMap.keepCopy(of: old, in: &ingress)
    if AnyObjectView(ingress).annotations.has(NginxConfigMap.sourcesAnnotation) { return }
    NginxConfigMap.follow(nginxConfigMaps, in: &ingress, among: ingressClasses())
  }

  /// No pod goes to a new node before the node controller has seen that it is ready. Source: Kubernetes,
  /// `TaintNodesByCondition` in "Admission Control in Kubernetes".
  private static func taint(_ node: inout Value) {
    let (key, effect) = ("node.kubernetes.io/not-ready", "NoSchedule")
    let isTainted = node["spec"]["taints"].elements.contains {
      $0["key"].string == key && $0["effect"].string == effect
    }
    if !isTainted { node["spec"]["taints"].append(["key": Value(key), "effect": Value(effect)]) }
  }

  private static func add(_ finalizer: String, to object: inout Value) {
    let known = object["metadata"]["finalizers"].strings
    if !known.contains(finalizer) { object["metadata"]["finalizers"] = Value(known + [finalizer]) }
  }

  /// What a refusal calls an object that may not have its name yet.
  static func nameForRefusals(of object: Value) -> String {
    let metadata = object["metadata"]
    let name = metadata["name"].string ?? ""
    return name.isEmpty ? metadata["generateName"].string ?? "" : name
  }

  /// A pod stays for a while on a node that doesn't answer. Source: Kubernetes documentation,
  /// "Taints and Tolerations", taint based evictions.
  private func addTolerations(_ pod: inout Value) {
    for (key, seconds) in [
      ("node.kubernetes.io/not-ready", tolerations.notReadySeconds),
      ("node.kubernetes.io/unreachable", tolerations.unreachableSeconds),
    ] {
      let isTolerated = pod["spec"]["tolerations"].elements.contains { toleration in
        let tolerated = toleration["key"].string ?? ""
        let effect = toleration["effect"].string ?? ""
        return (tolerated == key || tolerated.isEmpty)
          && (effect == "NoExecute" || effect.isEmpty)
      }
      if isTolerated { continue }
      pod["spec"]["tolerations"].append([
        "key": Value(key), "operator": "Exists", "effect": "NoExecute",
        "tolerationSeconds": Value(seconds),
      ])
    }
  }

  // MARK: Checks

  /// Checks a new pod again after policies and webhooks, since a reinvoked one runs after the last call of `mutate`.
  func validateMutated(_ pod: Value, of resource: ResourceDefinition, namespace: String) async throws(StatusError) {
    guard resource.isPod else { return }
    try await validateServiceAccount(of: pod, resource, namespace: namespace, isNew: true)
    try await validateOverhead(of: pod, resource)
  }

  /// - Parameter isNew: false for a write of the subresource `ephemeralcontainers`.
  func validateServiceAccount(
    of pod: Value, _ resource: ResourceDefinition, namespace: String, isNew: Bool
  ) async throws(StatusError) {
    guard givesServiceAccounts else { return }
    try await ServiceAccountAdmission(find: find, pods: resource.groupResource)
      .validate(pod, namespace: namespace, isNew: isNew)
  }

  /// NamespaceLifecycle, for a new object of a namespaced resource.
  func admitCreate(
    _ object: Value, of resource: ResourceDefinition, namespace: String
  ) async throws(StatusError) {
    let found: Value? = try await find("", "namespaces", "", namespace)
    if let refusal = Self.refusal(toCreate: object, of: resource, in: found, named: namespace) { throw refusal }
  }

  static func refusal(
    toCreate object: Value, of resource: ResourceDefinition, in found: Value?, named namespace: String
  ) -> StatusError? {
    guard let found else { return .notFound(GroupResource(group: "", resource: "namespaces"), name: namespace) }
    let isEnding =
      found["status"]["phase"].string == "Terminating"
      || !found["metadata"]["deletionTimestamp"].isNull
    return isEnding ? terminationRefusal(of: nameForRefusals(of: object), resource, in: namespace) : nil
  }

  static func terminationRefusal(of name: String, _ resource: ResourceDefinition, in namespace: String) -> StatusError {
    var error = StatusError.forbidden(
      resource.groupResource, name: name,
      why: "unable to create new content in namespace \(namespace) because it is being terminated")
    error.details?.causes = [
      StatusError.Cause(
        reason: "NamespaceTerminating", message: "namespace \(namespace) is being terminated",
        field: "metadata.namespace")
    ]
    return error
  }

  /// Judges new pods, and claims whose size is new: what was there before a limit range goes on as it is.
  func admitAmounts(
    _ object: Value, from old: Value, of resource: ResourceDefinition, namespace: String
  ) throws(StatusError) {
    let refusal: String?
    switch (resource.kind.group, resource.plural) {
    case ("", "pods") where old.isNull || PodResize.isResize(object, from: old):
      refusal = LimitRanges(limitRanges(namespace)).refusal(of: PodView(object))
    case ("", "persistentvolumeclaims") where object["spec"]["resources"] != old["spec"]["resources"]:
      refusal =
        LimitRanges(limitRanges(namespace)).refusal(of: VolumeClaimView(object))
        ?? growthRefusal(from: VolumeClaimView(old), to: VolumeClaimView(object))
    default: return
    }
    guard let refusal else { return }
    throw .forbidden(resource.groupResource, name: Self.nameForRefusals(of: object), why: refusal)
  }

  /// Volumes grow only where their class says that somebody sees to it. Source: Kubernetes, "Persistent Volumes",
  /// "Expanding Persistent Volumes Claims".
  private func growthRefusal(from old: VolumeClaimView, to claim: VolumeClaimView) -> String? {
    guard !old.object.isNull, claim.size > old.size else { return nil }
    let storageClass = storageClasses().first { StorageClassView($0).name == claim.className }
    if let storageClass, old.className == claim.className, storageClass["allowVolumeExpansion"] == true { return nil }
    return
      "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize"
  }

  /// - Parameter isAlone: whether the request names this object, rather than a selection.
  func admitDelete(name: String, of resource: ResourceDefinition, isAlone: Bool) throws(StatusError) {
    if isAlone, resource.groupResource == Self.priorityClassResource, Self.systemPriorities[name] != nil {
      throw .forbidden(
        resource.groupResource, name: name, why: "this is a system priority class and cannot be deleted")
    }
    guard resource.groupResource == GroupResource(group: "", resource: "namespaces"),
      Self.lastingNamespaces.contains(name)
    else { return }
    throw .forbidden(resource.groupResource, name: name, why: "this namespace may not be deleted")
  }
}

extension Admission {
  /// Plugins that read the cluster's objects.
  init(reader: ObjectReader, tolerations: Tolerations, givesServiceAccounts: Bool) {
    let cache = reader.cache
    self.init(tolerations: tolerations, givesServiceAccounts: givesServiceAccounts) {
      (group, plural, namespace, name) async throws(StatusError) in
      try await reader.find(group, plural, namespace, name)
    } storageClasses: {
      cache.values(prefix: "/registry/storageclasses/")
    } limitRanges: { namespace in
      cache.values(prefix: "/registry/limitranges/", namespace: namespace)
    } pods: { namespace, limit in
      let pods = cache.list(prefix: "/registry/pods/", namespace: namespace).objects
      return (pods.prefix(limit).map(\.value), pods.count)
    } ingressClasses: {
      cache.values(prefix: "/registry/ingressclasses/")
    } nginxConfigMaps: {
      NginxConfigMap.namespaces.flatMap { cache.list(prefix: "/registry/configmaps/", namespace: $0).objects }
        .filter { NginxConfigMap.isUsualName($0.name) }.map(\.value)
    } priorityClasses: {
      cache.values(prefix: "/registry/priorityclasses/")
    } nodeLabels: { name in
      cache.get(key: ObjectReader.nodePrefix + name, prefix: ObjectReader.nodePrefix)?.labels ?? .null
    } isTerminating: { namespace in
      let prefix: String = "/registry/namespaces/"
      return cache.get(key: prefix + namespace, prefix: prefix)?.fields["status.phase"] == "Terminating"
    }
  }
}
