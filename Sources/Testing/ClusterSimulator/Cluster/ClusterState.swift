import EtcdTransport
import KubeAPI
import KubeClient
import SimulatedMachines

/// One change of one object in the store.
struct Write: Sendable {
  let kind: String
  let key: ObjectKey
  /// Null for a creation.
  let old: Value
  /// Null for a removal.
  let new: Value
  let revision: Int64
  let time: Duration
  /// Nil for an API server's own writes.
  let request: Exchange?
  /// Whether the sender had stopped waiting for it.
  let isLate: Bool

  var object: AnyObjectView { AnyObjectView(new.isNull ? old : new) }
  var program: Program? { request.flatMap { Program(rawValue: $0.client.program) } }
  var isCreation: Bool { old.isNull }
  var isRemoval: Bool { new.isNull }
  /// Whether it sets the deletion timestamp, or removes an object that had none.
  var beginsDeletion: Bool { !isCreation && !AnyObjectView(old).isBeingDeleted && (isRemoval || object.isBeingDeleted) }
}

/// The objects in the store, as no component can see them: at once, and without a request.
final class ClusterState: @unchecked Sendable {
  /// By kind.
  private(set) var objects: [String: [ObjectKey: Value]] = [:]
  private var versions: [String: [Write]] = [:]
  /// When the raise to the newest version began; zero if the cluster was founded at it, nil while it is older.
  var newestSince: Duration?

  /// Events and nodes' Leases are most of the writes, and no check reads them.
  private static let ignored: [String] = ["/registry/events/", "/registry/leases/kube-node-lease/"]

  func apply(_ change: StoreChange, for request: Exchange?) -> Write? {
    let path = String(decoding: change.record.key, as: UTF8.self)
    guard !Self.ignored.contains(where: path.hasPrefix),
      var value = try? (change.kind == .put ? change.record : change.previous)?.value
        .withUnsafeBytes({ try Value(json: $0, withoutManagers: .whole, cache: nil) }),
      let kind = value["kind"].string
    else { return nil }
    let (key, revision) = (ObjectKey(value), change.record.modRevision.rawValue)
    value["metadata"]["resourceVersion"] = Value(String(revision))
    let write = Write(
      kind: kind, key: key, old: objects[kind]?[key] ?? .null, new: change.kind == .put ? value : .null,
      revision: revision, time: world.uptime, request: request, isLate: request?.isOver ?? false)
    objects[kind, default: [:]][key] = write.isRemoval ? .none : value
    versions[write.object.uid, default: []].append(write)
    return write
  }

  func all(_ kind: String) -> [AnyObjectView] { objects[kind, default: [:]].values.map(AnyObjectView.init) }

  var pods: [PodView] { objects["Pod", default: [:]].values.map(PodView.init) }

  func find(_ kind: String, _ namespace: String = "", named name: String) -> AnyObjectView? {
    objects[kind]?[ObjectKey(namespace: namespace, name: name)].map(AnyObjectView.init)
  }

  func find(uid: String?) -> AnyObjectView? { history(of: uid ?? "").last.flatMap { $0.isRemoval ? nil : $0.object } }

  /// Every write of an object, the oldest first.
  func history(of uid: String) -> [Write] { versions[uid] ?? [] }

  func deletion(of uid: String) -> Write? { history(of: uid).first(where: \.beginsDeletion) }

  /// The pods of a controller that are neither finished nor being deleted.
  func activePods(of uid: String) -> [PodView] { pods.filter { $0.controllerUID == uid && $0.isActive } }

  func servingPods(of object: AnyObjectView) -> Int {
    pods.count { $0.namespace == object.namespace && $0.app == object.app && $0.isServing }
  }

  func freeMemory(on node: AnyObjectView) -> Int64 {
    pods.filter { $0.nodeName == node.name && !$0.isFinished }
      .reduce(NodeView(node.object).allocatable["memory"].value) { $0 - $1.requests["memory"].value }
  }
}

extension ObjectView {
  var spec: Value { object["spec"] }
  var status: Value { object["status"] }
  var app: String { labels["app"].string ?? name }
}

extension PodView {
  var isActive: Bool { !isFinished && !isBeingDeleted }
  var isServing: Bool { isActive && isReady }
}
