import Containers
import KubeAPI
import KubeClient
import Synchronization

/// ``PodAPI`` on the API server.
final class KubePodAPI: PodAPI {
  private let client: APIClient
  private let recorder: EventRecorder
  private let allServices: Informer
  private let references: ReferencedObjects
  private let remembered = Mutex(RememberedObjects())

  /// - Parameter services: all services; somebody else runs it.
  init(
    client: APIClient, recorder: EventRecorder, services: Informer, references: ReferencedObjects
  ) {
    self.client = client
    self.recorder = recorder
    allServices = services
    self.references = references
  }

  func services(in namespace: String) async -> [Value] {
    await allServices.waitUntilSynced()
    return knownServices(in: namespace)
  }

  /// The same without waiting for the API server.
  func knownServices(in namespace: String) -> [Value] {
    allServices.list(in: namespace, matching: .everything)
      + [("default", "kubernetes"), ("kube-system", "kube-dns")].compactMap {
        $0 == namespace ? nil : allServices.get(namespace: $0, name: $1)
      }
  }

  func follow(
    _ references: Set<ObjectReference>, for pod: PodManifest,
    changed: @escaping @Sendable () -> Void
  ) {
    self.references.follow(references, pod: pod.uid) { [weak self] in
      // What was found before the change is no answer any more: rather none, and another try.
      self?.remembered.withLock { remembered in
        for reference in references { remembered[reference] = nil }
      }
      changed()
    }
  }

  func token(
    audience: String?, seconds: Int64, for pod: PodManifest
  ) async throws -> (token: String, renewAfter: Duration)? {
    var request: Value = [
      "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
      "spec": [
        "expirationSeconds": Value(seconds),
        "boundObjectRef": [
          "apiVersion": "v1", "kind": "Pod", "name": Value(pod.name), "uid": Value(pod.uid),
        ],
      ],
    ]
    if let audience { request["spec"]["audiences"] = [Value(audience)] }
    let account = pod.object["spec"]["serviceAccountName"].string ?? "default"
    let answer: Value
    do {
      answer = try await client.create(
        .serviceAccounts, namespace: pod.namespace, request, name: account, subresource: "token")
    } catch let error as StatusError where error.code == 501 || error.code == 405 {
      return nil
    }
    guard let token = answer["status"]["token"].string else { return nil }
    return (token, Self.timeToRenewal(of: answer, now: .wallClock()))
  }

  /// As Kubernetes does: once four fifths of a token's life are over, and at least daily.
  static func timeToRenewal(of answer: Value, now: Timestamp) -> Duration {
    // For a node whose clock is behind, the time when it ends is farther away than the end.
    let lives = [
      answer["spec"]["expirationSeconds"].integer,
      answer["status"]["expirationTimestamp"].timestamp?.since(now).components.seconds,
    ]
    // If the API server's clock is the wrong one, its correction makes the token invalid, and this node can't notice.
    if let asked: Int64 = lives[0], let left: Int64 = lives[1], left - asked > 60 { return .seconds(60) }
    let life = lives.compactMap(\.self).min() ?? 0
    return .seconds(max(60, min(life, 30 * 3_600) * 4 / 5))
  }

  func configMap(namespace: String, name: String) async throws -> Value? {
    try await findOrRemember(ObjectReference(.configMap, namespace: namespace, name: name))
  }

  func secret(namespace: String, name: String) async throws -> Value? {
    try await findOrRemember(ObjectReference(.secret, namespace: namespace, name: name))
  }

  func volume(ofClaim name: String, for pod: PodManifest) async throws -> Value {
    let kind = "persistentvolumeclaim"
    guard let found = try await find(.volumeClaims, pod.namespace, name, kind: "PersistentVolumeClaim") else {
      throw PreparationError("\(kind) \"\(name)\" not found")
    }
    let claim = VolumeClaimView(found)
    let view = PodView(pod.object)
    if view.claims.contains(where: { $0.claim == name && $0.isOwn }), let why = view.objection(toOwn: claim) {
      throw PreparationError(why)
    }
    let isNew: Bool =
      pod.recordedPhase == "Pending"
      && (pod.initContainers + pod.containers).allSatisfy { pod.recordedStatus($0.name)["containerID"].isEmpty }
    // The controllers may have let the claim go before they saw this pod. One that has started holds it.
    if claim.isBeingDeleted, isNew {
      throw PreparationError("error processing PVC \(pod.namespace)/\(name): PVC is being deleted")
    }
    guard claim.isBound else { throw PreparationError("PVC \(pod.namespace)/\(name) is not bound") }
    guard let volume = try await find(.volumes, nil, claim.volumeName, kind: "PersistentVolume"),
      claim.isNamed(by: volume["spec"]["claimRef"])
    else {
      throw PreparationError("\(kind) \"\(name)\": volume \"\(claim.volumeName)\" is not bound to this claim")
    }
    // A pod with a `nodeName` bypasses the scheduler, and this node may have another disk at the volume's path.
    if isNew, let selector: Value = volume["spec"]["nodeAffinity"].find("required"),
      !NodeSelector.matches(selector, NodeView(try await client.get(.nodes, name: view.nodeName)))
    {
      throw PodVolumes.WrongNode(volume: claim.volumeName)
    }
    return volume
  }

  func handler(ofRuntimeClass name: String) async throws -> String {
    try await client.get(.runtimeClasses, namespace: nil, name: name)["handler"].string ?? ""
  }

  /// While no API server answers, what was found the last time counts: containers that end must start again.
  private func findOrRemember(_ reference: ObjectReference) async throws -> Value? {
    let (type, kind): (ResourceType, String) =
      reference.kind == .secret ? (.secrets, "Secret") : (.configMaps, "ConfigMap")
    do {
      let found = try await find(type, reference.namespace, reference.name, kind: kind)
      remembered.withLock { $0[reference] = found }
      return found
    } catch {
      if error is CancellationError { throw error }
      if let status = error as? StatusError, status.code < 500 { throw error }
      guard let known = remembered.withLock({ $0[reference] }) else { throw error }
      return known
    }
  }

  private func find(
    _ type: ResourceType, _ namespace: String?, _ name: String, kind: String
  ) async throws -> Value? {
    // The API takes any text in some references. A pod starts without a pull secret named `shop/registry`.
    guard URLPath.canAddress(name) else { return nil }
    var object: Value? = try await client.find(type, namespace: namespace, name: name)
    object?.setDefault("kind", to: Value(kind))
    return object
  }

  func publish(_ status: Value, of pod: PodManifest) async throws -> Value? {
    var (status, known) = (status, pod.object)
    while true {
      let version = known["metadata"]["resourceVersion"]
      do {
        // The uid makes the patch fail on another pod that has got the same name; the version where others have written
        // meanwhile, whose conditions would be lost: the patch replaces the whole list.
        return try await client.patch(
          .pods, namespace: pod.namespace, name: pod.name, .merge,
          ["metadata": ["uid": Value(pod.uid), "resourceVersion": version], "status": status],
          subresource: "status")
      } catch let error as StatusError where error.code == 404 {
        return nil
      } catch let error as StatusError where error.code == 409 || error.code == 422 {
        // Another pod of that name, a newer version, or a rule of the API that our status breaks: the object tells.
        let current = try await client.get(.pods, namespace: pod.namespace, name: pod.name)
        if current["metadata"]["uid"].string != pod.uid { return nil }
        if current["metadata"]["resourceVersion"] == version { throw error }
        status["conditions"] = Self.conditions(
          status["conditions"], after: known["status"]["conditions"], now: current["status"]["conditions"])
        known = current
      }
    }
  }

  /// The conditions to publish where others have written since ours were decided.
  ///
  /// - Parameters:
  ///   - before: those that ours were decided on.
  ///   - now: those in the API.
  static func conditions(_ own: Value, after before: Value, now: Value) -> Value {
    func find(_ type: Value, _ list: Value) -> Value? { list.elements.first { $0["type"] == type } }
    let kept = own.elements.map { condition in
      // What we only repeat is for others to say.
      find(condition["type"], before) == condition ? find(condition["type"], now) ?? condition : condition
    }
    let known = before.elements + own.elements
    let added = now.elements.filter { condition in !known.contains { $0["type"] == condition["type"] } }
    return .array(kept + added)
  }

  func delete(_ pod: PodManifest) async throws {
    do {
      try await client.delete(
        .pods, namespace: pod.namespace, name: pod.name, uid: pod.uid, graceSeconds: 0)
    } catch let error as StatusError where error.code == 404 || error.code == 409 {
      // Gone, or another pod of that name.
    }
  }

  func announce(_ announcement: PodLifecycle.Announcement, about pod: PodManifest) {
    var field = ""
    if !announcement.container.isEmpty {
      let lists = ["initContainers", "ephemeralContainers"]
      let list = lists.first { list in
        pod.object["spec"][list].elements.contains { $0["name"].string == announcement.container }
      }
      field = "spec.\(list ?? "containers"){\(announcement.container)}"
    }
    var object = pod.object
    object.setDefault("kind", to: "Pod")
    object.setDefault("apiVersion", to: "v1")
    recorder.record(
      object, announcement.isWarning ? .warning : .normal, reason: announcement.reason,
      message: announcement.message, field: field, annotations: announcement.annotations)
  }
}

/// The objects that were read last.
private struct RememberedObjects {
  private static let most = 500

  private var objects: [ObjectReference: Value] = [:]
  /// Oldest first.
  private var order: [ObjectReference] = []

  subscript(reference: ObjectReference) -> Value? {
    get { objects[reference] }
    set {
      order.removeAll { $0 == reference }
      objects[reference] = newValue
      if newValue != nil { order.append(reference) }
      if order.count > Self.most { objects[order.removeFirst()] = nil }
    }
  }
}
