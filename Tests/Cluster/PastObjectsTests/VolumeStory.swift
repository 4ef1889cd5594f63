import KubeAPI

@testable import PastObjects

/// Plays what happens to PersistentVolumes, and undeletes claims afterwards. A claim's UID is `NAMESPACE-NUMBER`, and
/// its name is `data`.
struct VolumeStory {
  enum Source: CaseIterable {
    case provisioned, hostPath, local, nfs, staticCSI, dynamicCSI
  }

  var returns = ClaimReturns()
  private(set) var volumes: [String: Value] = [:]
  private(set) var revision: Int64 = 1
  /// While this is false, changes reach no archive.
  var isArchiving = true

  /// Begins with the volume `v`, which is bound to `shop-1`.
  init(_ source: Source = .provisioned, policy: String = "Retain") {
    returns.history.begin(after: .gap)
    report(["v"])
    create("v", source, policy: policy)
    bind("shop-1")
  }

  var state: [VolumeView] { volumes.values.map(VolumeView.init) }

  mutating func edit(_ name: String = "v", _ change: (inout Value) -> Void) {
    revision += 1
    var volume = volumes[name] ?? .null
    change(&volume)
    if !volume.isNull { volume["metadata"]["resourceVersion"] = Value(String(revision)) }
    volumes[name] = volume.isNull ? .none : .some(volume)
    guard isArchiving else { return }
    returns.history.add(
      ClusterPast.Change(
        key: "/registry/persistentvolumes/" + name, object: volumes[name], revision: revision, time: nil, isExact: true)
    )
    returns.history.end.revision = revision
  }

  mutating func create(_ name: String, _ source: Source, policy: String = "Retain", at place: String = "disk") {
    var volume: Value = [
      "apiVersion": "v1", "kind": "PersistentVolume",
      "metadata": ["name": Value(name), "uid": Value("uid-\(revision)"), "creationTimestamp": "2027-01-01T00:00:00Z"],
      "spec": ["persistentVolumeReclaimPolicy": Value(policy)],
    ]
    switch source {
    case .provisioned, .local: volume["spec"]["local"] = ["path": Value("/srv/" + place)]
    case .hostPath: volume["spec"]["hostPath"] = ["path": Value("/srv/" + place)]
    case .nfs: volume["spec"]["nfs"] = ["server": "files", "path": Value("/" + place)]
    case .staticCSI, .dynamicCSI: volume["spec"]["csi"] = ["driver": "csi.test", "volumeHandle": Value(place)]
    }
    if source == .provisioned { volume["metadata"]["labels"] = ["kubernetes.io/hostname": "one"] }
    if let provisioner = [Source.provisioned: "martlet.io/local", .dynamicCSI: "csi.test"][source] {
      volume["metadata"]["annotations"] = ["pv.kubernetes.io/provisioned-by": Value(provisioner)]
    }
    edit(name) { $0 = volume }
  }

  mutating func bind(_ uid: String, to name: String = "v") {
    edit(name) {
      $0["spec"]["claimRef"] = VolumeClaimView(Self.claim(uid)).reference
      $0["status"]["phase"] = "Bound"
    }
  }

  mutating func release(_ name: String = "v") { edit(name) { $0["status"]["phase"] = "Released" } }
  mutating func delete(_ name: String = "v") { edit(name) { $0 = .null } }

  mutating func offer(_ name: String = "v") {
    edit(name) {
      $0["spec"].remove("claimRef")
      $0["status"]["phase"] = "Available"
    }
  }

  /// Releases `v`, and gives it to another claim.
  mutating func handOver(to uid: String) {
    release()
    offer()
    bind(uid)
  }

  /// Ends a time without an archive.
  mutating func resume() {
    isArchiving = true
    returns.history.add(state: state, after: .gap)
    returns.history.end.revision = revision
  }

  mutating func restore(_ earlier: VolumeStory) { restore(earlier.state) }

  mutating func restore(_ earlier: [VolumeView]) {
    volumes = Dictionary(uniqueKeysWithValues: earlier.map { ($0.name, $0.object) })
    returns.history.add(state: state, after: .restore)
  }

  /// Sets a node's inventory; nil for a node that has none.
  mutating func report(_ names: [String]?, on node: String = "one", at second: Int = 30, isReady: Bool = true) {
    let record: Value = [
      "time": Value("2027-01-01T00:00:\(second / 10)\(second % 10)Z"), "volumes": Value(names ?? []),
    ]
    var object: Value = ["status": ["conditions": [["type": "Ready", "status": isReady ? "True" : "Unknown"]]]]
    if names != nil { object["metadata"]["annotations"]["martlet.io/local-volumes"] = Value(record.jsonString) }
    returns.nodes[node] = NodeView(object)
  }

  static func claim(_ uid: String, volume: String? = "v") -> Value {
    var claim: Value = [
      "apiVersion": "v1", "kind": "PersistentVolumeClaim",
      "metadata": ["name": "data", "namespace": Value(String(uid.prefix { $0 != "-" })), "uid": Value(uid)],
    ]
    claim["spec"]["volumeName"] = Value(volume)
    return claim
  }

  struct Outcome {
    let manifests: [Value]
    let note: String

    var claim: VolumeClaimView { VolumeClaimView(manifests.last ?? .null) }
    var boundTo: String? { claim.volumeName.isEmpty ? nil : claim.volumeName }
    var waits: Bool { ClaimReturns.isHeld(claim.object) }
  }

  func undelete(_ uid: String = "shop-1", volume: String? = "v", with volumes: [Value] = []) -> Outcome {
    let candidates = ([Self.claim(uid, volume: volume)] + volumes).map { UndeletePlan.Candidate(object: $0) }
    let plan = UndeletePlan(candidates, claims: returns)
    return Outcome(manifests: plan.manifests, note: plan.notes.joined(separator: " "))
  }

  var outline: ClusterOutline {
    var outline = ClusterOutline()
    (outline.revision, outline.time) = (revision, 0)
    for (name, volume) in volumes { outline.take(volume, at: "/registry/persistentvolumes/" + name) }
    outline.nodes = returns.nodes
    return outline
  }
}
