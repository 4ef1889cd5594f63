import KubeAPI
import SimulatedMachines

/// The states on which the sender of a write may have decided. A write is justified if one of them justifies it.
///
/// Caches lag, each kind's independently. They are at most ``lag`` behind until the first fault that delays the control
/// plane; afterwards they may show any state since that fault. A controller always knows about its own creations and
/// deletions, which keeps it from acting repeatedly on the same cause.
struct Past {
  private static let lag: Duration = .seconds(2)

  let state: ClusterState
  let story: Story
  let write: Write
  /// When the sender may have decided, if it then waited for something.
  var decisionTime: Duration?

  var start: Duration {
    min(story.firstDelay ?? write.time, decisionTime ?? write.request?.startTime ?? write.time) - Self.lag
  }
  /// Whether caches are fresh and clocks right.
  var isExact: Bool { story.firstDelay == nil }

  /// The versions of an object, the newest first.
  func versions(of uid: String?) -> [AnyObjectView] {
    let writes: [Write] = state.history(of: uid ?? "").filter { $0.revision < write.revision }
    let first: Int = writes.lastIndex { $0.time < start } ?? 0
    return writes[first...].reversed().filter { !$0.isRemoval }.map(\.object)
  }

  /// Whether the objects of a kind that pass a filter have fulfilled a condition at some moment.
  func ever(_ kind: String, _ filter: (AnyObjectView) -> Bool, holds: ([AnyObjectView]) -> Bool) -> Bool {
    var objects: [String: AnyObjectView] = [:]
    for object in state.all(kind) where filter(object) { objects[object.uid] = object }
    func undo(_ write: Write) {
      objects[write.object.uid] = !write.isCreation && filter(AnyObjectView(write.old)) ? AnyObjectView(write.old) : nil
    }
    if write.kind == kind { undo(write) }
    if holds(Array(objects.values)) { return true }
    var known: Set<String> = []
    for earlier in story.writes.reversed().prefix(while: { $0.time >= start })
    where earlier.kind == kind && earlier.revision < write.revision {
      if isOwn(earlier) { known.insert(earlier.object.uid) }
      guard !known.contains(earlier.object.uid), filter(earlier.object) || filter(AnyObjectView(earlier.old)) else {
        continue
      }
      undo(earlier)
      if holds(Array(objects.values)) { return true }
    }
    return false
  }

  /// Whether some version of a controller, and its pods at some moment, fulfil a condition.
  func ever(controller uid: String, _ holds: (_ spec: Value, _ pods: [PodView]) -> Bool) -> Bool {
    var specs: [Value] = []
    for spec in versions(of: uid).map(\.spec) where spec != specs.last { specs.append(spec) }
    return ever("Pod") {
      $0.controllerUID == uid
    } holds: { objects in
      specs.contains { holds($0, objects.map { PodView($0.object) }) }
    }
  }

  /// - Parameter holds: gets nil while there is no such Node.
  func ever(node name: String, _ holds: (NodeView?) -> Bool) -> Bool {
    ever("Node") {
      $0.name == name
    } holds: {
      holds($0.first.map { NodeView($0.object) })
    }
  }

  private func isOwn(_ earlier: Write) -> Bool {
    write.program == .controllers && earlier.request?.client === write.request?.client && !earlier.isLate
      && !write.isLate && earlier.kind == write.kind && earlier.object.controllerUID == write.object.controllerUID
      && (earlier.isCreation || earlier.beginsDeletion && !isByAnotherController(earlier))
  }

  /// Whether a deletion is an eviction, or the garbage collector's after that of the pod's owner.
  private func isByAnotherController(_ deletion: Write) -> Bool {
    deletion.object.condition("DisruptionTarget") != nil
      || state.deletion(of: deletion.object.controllerUID ?? "").map { $0.revision < deletion.revision } == true
  }

  // MARK: Times

  /// Whether so many seconds may have passed since a timestamp. Timestamps are rounded down to seconds.
  func mayHavePassed(_ seconds: Value, since time: Value) -> Bool {
    guard let seconds: Int = seconds.int else { return false }
    return !isExact || age(of: time) >= .seconds(seconds)
  }

  func mayBeAvailable(_ pod: PodView, _ spec: Value) -> Bool {
    pod.isServing && mayHavePassed(Value(spec["minReadySeconds"].int ?? 0), since: pod.readySince)
  }

  func mayBeUnavailable(_ pod: PodView, _ spec: Value) -> Bool {
    guard pod.isServing, let seconds: Int = spec["minReadySeconds"].int else { return !pod.isServing }
    return !isExact || age(of: pod.readySince) < .seconds(seconds) + Self.lag
  }

  private func age(of time: Value) -> Duration {
    world.epoch + write.time - .seconds(time.timestamp?.secondsSinceEpoch ?? 0)
  }
}

extension PodView {
  fileprivate var readySince: Value { condition("Ready")?["lastTransitionTime"] ?? .null }

  /// Users change a template only together with this annotation.
  func hasTemplate(of spec: Value) -> Bool {
    annotations["version"] == spec["template"]["metadata"]["annotations"]["version"]
  }
}
