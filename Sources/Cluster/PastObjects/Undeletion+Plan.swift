import KubeAPI
import LocalVolumeRules
import Primitives
import SnapshotStorage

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
    var (existing, hints): (Int, [String]) = (0, [])
    let deadline: ContinuousClock.Instant = .now + Self.releaseTimeout
    for (key, (object, isNamed)) in found.sorted(by: { $0.key < $1.key }) {
      if let now = try await present(key) {
        // A claim that is still terminating would be left out, and its pod would then get an empty volume.
        let matters: Bool = isNamed || object.isKind("PersistentVolumeClaim")
        if matters, AnyObjectView(now).isBeingDeleted { throw Self.isUnderWay(now) }
        existing += 1
        hints += otherVolumes(of: object, at: key, beside: now, exists: true)
        continue
      }
      hints += otherVolumes(of: object, at: key, beside: object, exists: false)
      candidates.append(UndeletePlan.Candidate(object: object, isNamed: isNamed))
      if object.isKind("PersistentVolumeClaim"), let name = object["spec"]["volumeName"].string {
        states[name] = try await volume(name, of: AnyObjectView(object).uid, present, until: deadline)
      }
    }
    for namespace in Set(candidates.map { AnyObjectView($0.object).namespace }).subtracting([""]).sorted() {
      let key: String = PastState.namespacesPrefix + namespace
      guard found[key] == nil, try await present(key) == nil else { continue }
      hints.append("The namespace \(namespace) doesn't exist: create it, or undelete it, before you apply this.")
    }
    var plan: UndeletePlan = UndeletePlan(candidates, volumes: states)
    plan.notes = notes + plan.notes + hints + (existing == 0 ? [] : ["Left out, since they exist now: \(existing)."])
    return plan
  }

  /// Points to the data of a claim that was made again, empty, after a deletion.
  ///
  /// - Parameter current: the claim as it exists, or as the manifests will make it.
  private func otherVolumes(of claim: Value, at key: String, beside current: Value, exists: Bool) -> [String] {
    guard claim.isKind("PersistentVolumeClaim") else { return [] }
    let view: AnyObjectView = AnyObjectView(claim)
    var seen: Set<String?> = [current["spec"]["volumeName"].string, nil]
    let deletions: [Deletions.Deletion] = (claimDeletions[key] ?? []).reversed()
    let others: [(volume: String?, command: String)] =
      deletions.map { deletion in
        let time: String = deletion.time.map { " (deleted at \(TypedTime.text($0)))" } ?? ""
        return (
          deletion.object["spec"]["volumeName"].string,
          "'martlet undelete pvc \(view.name) -n \(view.namespace) --revision \(deletion.revision - 1)'\(time)"
        )
      } + [(claim["spec"]["volumeName"].string, "this command again")]
    let step: String =
      exists ? "scale its workload to 0, delete the claim, and" : "leave the claim and its workload out at first, and"
    return others.filter { seen.insert($0.volume).inserted }.map {
      "\(claim.title) HAS ALSO HAD ANOTHER VOLUME, \($0.volume ?? ""). To get that data, \(step) run \($0.command)."
    }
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
