import KubeAPI
import Primitives
import SnapshotStorage

// Compares the deleted objects with the running cluster.

extension Undeletion {
  /// What the command line adds to a plan.
  public struct Options: Sendable {
    /// The volumes to bind whatever has happened to them.
    let forcedVolumes: Set<String>
    /// The flags that another `martlet undelete` needs to find this cluster and its archive, each after a space.
    let placeFlags: String

    public init(forcedVolumes: [String] = [], placeFlags: String = "") {
      (self.forcedVolumes, self.placeFlags) = (Set(forcedVolumes), placeFlags)
    }
  }

  /// How long a node may take to move a released volume into its trash.
  private static let releaseTimeout: Duration = .seconds(20)

  /// Whether the plan needs a `VolumeHistory`.
  public var concernsVolumes: Bool {
    found.values.contains { $0.object.isClaim || $0.object.isKind("PersistentVolume") }
      || earlier.contains { !$0.claims.isEmpty }
  }

  /// Reads what exists now, and makes the plan.
  ///
  /// - Parameter start: the store's revision before the archive was read. A history that ends earlier has a gap.
  public func plan(
    beside live: LiveStore, past: ClusterPast, volumes archived: VolumeHistory, since start: Int64, options: Options
  ) async throws -> UndeletePlan {
    func list(_ prefix: String) async throws -> [PastObject] {
      try await live.list(prefix).compactMap(past.values().object)
    }
    let objects: [Value] = found.values.map(\.object)
    var present: [String: Value] = [:]
    for key in Set(found.keys).union(Self.namespaces(of: objects).map { PastState.namespacesPrefix + $0 }) {
      present[key] = try await live.get(key).flatMap { try past.values().object($0)?.object }
    }
    for prefix in Set(objects.compactMap { HelmRecord($0)?.release ?? HelmRecord.release(of: $0) }).flatMap(\.prefixes)
    {
      for record in try await list(prefix) { present[record.key] = record.object }
    }
    var claims: ClaimReturns = ClaimReturns(history: archived, forced: options.forcedVolumes)
    guard concernsVolumes else { return try plan(beside: present, claims: claims, flags: options.placeFlags) }
    if let moment { claims.history.recall(moment.volumes, at: moment.revision) }
    let deleted: [Value] = found.filter { $0.value.object.isClaim && present[$0.key] == nil }.map(\.value.object)
    let deadline: ContinuousClock.Instant = .now + Self.releaseTimeout
    var cause: VolumeHistory.Break? = archived.end.revision < start ? .gap : nil
    while true {
      claims.history.add(
        state: try await list(PastState.volumesPrefix).map { VolumeView($0.object) }, after: cause.take())
      for node in try await list(PastState.nodesPrefix).map({ NodeView($0.object) }) { claims.nodes[node.name] = node }
      guard .now < deadline, deleted.contains(where: claims.isLeaving) else { break }
      try await Task.sleep(for: .milliseconds(500))
    }
    return try plan(beside: present, claims: claims, flags: options.placeFlags)
  }

  private static func namespaces(of objects: [Value]) -> [String] {
    Set(objects.map { AnyObjectView($0).namespace }).subtracting([""]).sorted()
  }

  /// Leaves out what exists now, so that applying the manifests rolls nothing back. Pure.
  ///
  /// - Parameter present: by their keys, the objects that were found, their namespaces, and their records of Helm.
  /// - Throws: while a deletion is still under way, whose outcome for the volumes is open.
  func plan(beside present: [String: Value], claims: ClaimReturns, flags: String) throws -> UndeletePlan {
    let helm: HelmReturns = HelmReturns(present: present.values)
    var candidates: [UndeletePlan.Candidate] = []
    var (existing, hints): (Int, [String]) = (0, [])
    for (key, (object, isNamed)) in found.sorted(by: { $0.key < $1.key }) {
      let now: Value? = present[key]
      // A claim that is still terminating would be left out, and its pod would then get an empty volume.
      if let now, isNamed || object.isClaim, AnyObjectView(now).isBeingDeleted {
        throw StartFailure("\(now.title) is still being deleted; try again once it is gone")
      }
      hints += otherVolumes(of: object, at: key, beside: now, claims: claims, flags: flags)
      if let now, !ClaimReturns.isHeld(now), !helm.undoesUninstall(object) {
        existing += 1
      } else if !isNamed, helm.isOutdated(object) {
        hints.append("\(object.title) is left out, since its Helm release was installed again.")
      } else {
        candidates.append(UndeletePlan.Candidate(object: object, isNamed: isNamed, exists: now != nil))
      }
    }
    var plan: UndeletePlan = UndeletePlan(candidates, claims: claims)
    for namespace in Self.namespaces(of: plan.manifests) {
      let key: String = PastState.namespacesPrefix + namespace
      if let now = present[key], AnyObjectView(now).isBeingDeleted {
        hints.append(
          "The namespace \(namespace) is still being deleted, and takes no objects: undelete it once it is gone.")
      } else if present[key] == nil, found[key] == nil {
        hints.append("The namespace \(namespace) doesn't exist: create it, or undelete it, before you apply this.")
      }
    }
    for deletions in earlier {
      hints += deletions.notes(flags: flags) { found[$0.key] == nil && claims.mayHaveData($0.object) }
    }
    hints += helm.notes(after: plan.manifests, flags: flags)
    plan.notes = notes + plan.notes + hints + (existing == 0 ? [] : ["Left out, since they exist now: \(existing)."])
    return plan
  }

  /// Points to the data that a claim of this name has had in another volume, before or after.
  ///
  /// - Parameter now: the claim of this name that exists.
  private func otherVolumes(of claim: Value, at key: String, beside now: Value?, claims: ClaimReturns, flags: String)
    -> [String]
  {
    guard claim.isClaim else { return [] }
    let view: AnyObjectView = AnyObjectView(claim)
    let stays: Value? = now.flatMap { ClaimReturns.isHeld($0) ? nil : .some($0) }
    var seen: Set<String?> = [(stays ?? claim)["spec"]["volumeName"].string, nil]
    let others: [(claim: Value, command: String)] =
      (claimDeletions[key] ?? []).reversed().map { deletion in
        let time: String =
          deletion.time.map { " (deleted \(deletion.isExact ? "at" : "before") \(TypedTime.text($0)))" } ?? ""
        return (
          deletion.object,
          "'martlet undelete pvc \(view.name) -n \(view.namespace) --revision \(deletion.revision - 1)\(flags)'\(time)"
        )
      } + [(claim, "this command again")]
    let step: String =
      stays == nil
      ? "leave the claim and its workload out at first, and"
      : "scale its workload to 0, give its present volume the reclaim policy Retain, delete the claim, and"
    return others.filter { seen.insert($0.claim["spec"]["volumeName"].string).inserted && claims.mayHaveData($0.claim) }
      .map {
        "\(claim.title) HAS ALSO HAD ANOTHER VOLUME, \(VolumeClaimView($0.claim).volumeName). To get that data, "
          + "\(step) run \($0.command)."
      }
  }
}
