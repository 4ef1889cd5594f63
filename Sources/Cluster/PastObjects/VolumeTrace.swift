import KubeAPI

/// What has happened to a claim's storage since the claim got it.
struct VolumeTrace: Sendable {
  /// The PersistentVolume that leads to the storage, or else the last one that did.
  var record: VolumeHistory.Record
  /// The other claims that have had the storage since, as `NAMESPACE/NAME`. One may have the claim's own name.
  var laterClaims: [String] = []
  /// The claims that had the storage at the same time, by PersistentVolumes of their own.
  var sharers: [String] = []
  /// Whether another claim may have had the storage at a time of which the changes are missing.
  var hasGap: Bool = false
  /// Whether the PersistentVolume has existed, and named the claim, ever since the claim last used it.
  var isUntouched: Bool = false
  /// The free PersistentVolumes that lead to the storage. Any claim that fits one may get it.
  var offered: [VolumeView] = []
}

extension VolumeHistory {
  /// A version, the index of its record, and the steps for which it held.
  private typealias Stay = (version: Version, record: Int, steps: Range<Int>)

  /// Nil if the history knows no volume of this claim.
  ///
  /// - Parameter name: the volume that the claim names; empty for any.
  func trace(ofClaim uid: String, volume name: String) -> VolumeTrace? {
    guard let start = claimed[uid]?.filter({ name.isEmpty || records[$0].newest.name == name }).max() else {
      return nil
    }
    let related: [Int] = records(overlapping: records[start].storage)
    let stays: [Stay] = self.stays(in: related)
    let origins: [String: String] = Self.origins(among: stays)
    func origin(_ stay: Stay) -> String? { stay.version.claimUID.flatMap { origins[$0] } }
    let own: [Stay] = stays.filter { origin($0) == origins[uid] }
    guard let since = own.first(where: { $0.version.claimUID == uid })?.version.step,
      let last = own.last(where: \.version.isClaimed) ?? own.last
    else { return nil }

    var trace: VolumeTrace = VolumeTrace(record: records[last.record])
    let others: [Stay] = stays.filter { origin($0) != nil && origin($0) != origins[uid] }
    let sharing: Set<String?> = Set(
      others.filter { other in
        other.version.isClaimed && own.contains { $0.version.isClaimed && $0.steps.overlaps(other.steps) }
      }.map(origin))
    var seen: Set<String?> = []
    for other in others {
      // A gap may hide all of a claim's use but the release.
      let isNew: Bool = seen.insert(other.version.claimUID).inserted
      guard other.version.isClaimed || isNew, let claim = other.version.claim else { continue }
      if sharing.contains(origin(other)) {
        if !trace.sharers.contains(claim) { trace.sharers.append(claim) }
      } else if other.version.step > since, !trace.laterClaims.contains(claim) {
        trace.laterClaims.append(claim)
      }
    }
    let owned: Set<Int> = Set(own.map(\.record))
    trace.hasGap = gaps.contains { gap in gap > since && !owned.contains { records[$0].isKept(across: gap) } }
    trace.isUntouched = trace.record.versions.allSatisfy {
      $0.step < last.version.step || $0.claim == last.version.claim
    }
    let existing: [Record] = related.map { records[$0] }.filter(\.exists)
    trace.offered = existing.map(\.newest).filter(\.claim.isNull)
    if !trace.record.exists,
      let twin = existing.first(where: { $0.storage == records[last.record].storage && $0.newest.claimUID == nil })
    {
      trace.record = twin
    }
    return trace
  }

  /// The claims that have had a volume's storage after a revision, as `NAMESPACE/NAME`.
  func claims(of volume: VolumeView, after revision: Int64) -> [String] {
    var uids: Set<String?> = []
    let versions: [Version] = stays(in: records(overlapping: VolumeStorage(volume))).map(\.version)
    return Set(
      versions.filter { uids.insert($0.claimUID).inserted && $0.claimUID != nil && $0.revision > revision }
        .compactMap(\.claim)
    ).sorted()
  }

  /// The last version after a revision in which one of these claims had a volume's storage.
  func lastUse(of volume: VolumeView, by claims: [String], after revision: Int64) -> Version? {
    stays(in: records(overlapping: VolumeStorage(volume))).map(\.version).last {
      $0.claimUID != nil && $0.revision > revision && claims.contains($0.claim ?? "")
    }
  }

  /// Whether a volume had its present claim by a revision.
  func hasArchived(_ volume: VolumeView, through revision: Int64) -> Bool {
    (volume.claimUID.flatMap { claimed[$0] } ?? []).contains { index in
      records[index].versions.contains { $0.claimUID == volume.claimUID && $0.revision <= revision }
    }
  }

  /// In the order of their steps.
  private func stays(in indexes: [Int]) -> [Stay] {
    indexes.flatMap { index -> [Stay] in
      let versions: [Version] = records[index].versions
      return zip(versions, versions.dropFirst().map(\.step) + [Int.max]).map { ($0, index, $0.step..<$1) }
    }.sorted { $0.version.step < $1.version.step }
  }

  /// For each claim's UID, the UID that the claim had before `martlet undelete` first brought it back.
  private static func origins(among stays: [Stay]) -> [String: String] {
    var (origins, originOfName): ([String: String], [String: String]) = ([:], [:])
    var marks: Set<String> = []
    for version in stays.map(\.version) {
      guard let uid = version.claimUID, let claim = version.claim else { continue }
      let isReturn: Bool = version.mark.map { marks.insert($0).inserted } ?? false
      if origins[uid] == nil { origins[uid] = isReturn ? originOfName[claim] ?? uid : uid }
      originOfName[claim] = origins[uid]
    }
    return origins
  }
}

extension VolumeHistory.Record {
  /// Whether the volume can't have gone to another claim in a gap: it is unchanged, or still has the same claim's UID.
  fileprivate func isKept(across gap: Int) -> Bool {
    guard let before = versions.last(where: { $0.step < gap }), let after = versions.last(where: { $0.step <= gap }),
      before.exists, after.exists
    else { return false }
    return before.revision == after.revision || before.claimUID != nil && before.claimUID == after.claimUID
  }
}
