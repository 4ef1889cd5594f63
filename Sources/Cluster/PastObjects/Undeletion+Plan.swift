import KubeAPI
import LocalVolumeRules
import Primitives

// Compares the deleted objects with the running cluster.

extension Undeletion {
  /// How long a node may take to move a released volume into its trash.
  private static let releaseTimeout: Duration = .seconds(20)

  private typealias Lookup = (_ key: String) async throws -> Value?

  /// Leaves out what exists now, so that applying the manifests rolls nothing back.
  ///
  /// - Throws: while a deletion is still under way, whose outcome for the volumes is open.
  public func plan(beside live: LiveStore, past: ClusterPast) async throws -> UndeletePlan {
    func present(_ key: String) async throws -> Value? {
      try await live.get(key).flatMap { try past.values().object($0)?.object }
    }
    var candidates: [UndeletePlan.Candidate] = []
    var states: [String: UndeletePlan.Volume] = [:]
    var existing: Int = 0
    let deadline: ContinuousClock.Instant = .now + Self.releaseTimeout
    for (key, (object, isNamed)) in found.sorted(by: { $0.key < $1.key }) {
      if let now = try await present(key) {
        // A claim that is still terminating would be left out, and its pod would then get an empty volume.
        let matters: Bool = isNamed || object.isKind("PersistentVolumeClaim")
        if matters, AnyObjectView(now).isBeingDeleted { throw Self.isUnderWay(now) }
        existing += 1
        continue
      }
      candidates.append(UndeletePlan.Candidate(object: object, isNamed: isNamed))
      if object.isKind("PersistentVolumeClaim"), let name = object["spec"]["volumeName"].string {
        states[name] = try await volume(name, of: AnyObjectView(object).uid, present, until: deadline)
      }
    }
    var plan: UndeletePlan = UndeletePlan(candidates, volumes: states)
    plan.notes = notes + plan.notes + (existing == 0 ? [] : ["Left out, since they exist now: \(existing)."])
    return plan
  }

  private static func isUnderWay(_ object: Value) -> StartFailure {
    StartFailure("\(object.title) is still being deleted; try again once it is gone")
  }

  /// Waits for a local volume that its node is about to delete, since that deletion would cross the manifests.
  private func volume(_ name: String, of claim: String, _ present: Lookup, until deadline: ContinuousClock.Instant)
    async throws -> UndeletePlan.Volume
  {
    let key: String = PastState.volumesPrefix + name
    var state: UndeletePlan.Volume = UndeletePlan.Volume(past: volumes[key])
    while true {
      state.past = state.present ?? state.past
      state.present = try await present(key)
      guard let volume = (state.present ?? state.past).map(VolumeView.init), let host = volume.trashNode else {
        return state
      }
      let node: NodeView? = try await present(PastState.nodesPrefix + host).map(NodeView.init)
      let isLeaving: Bool = state.present != nil && volume.claim["uid"].string == claim
      guard isLeaving, node?.isReady == true || volume.isBeingDeleted, .now < deadline else {
        if isLeaving, volume.isBeingDeleted { throw Self.isUnderWay(volume.object) }
        state.hasDirectory =
          state.present != nil ? true : node.flatMap { VolumeInventory.hasDirectory(of: volume, on: $0) }
        return state
      }
      try await Task.sleep(for: .milliseconds(200))
    }
  }
}

extension VolumeView {
  /// The node whose trash gets this volume's directory; nil unless a node provisioned it with the policy Delete.
  var trashNode: String? {
    guard annotations["pv.kubernetes.io/provisioned-by"].string == StorageClassView.localProvisioner,
      object["spec"]["persistentVolumeReclaimPolicy"] == "Delete"
    else { return nil }
    return labels["kubernetes.io/hostname"].string
  }
}
