import KubeAPI

/// What a restore does to volumes. It takes their objects back in time, but not their files. Pure.
struct VolumeWarnings {
  /// The ways in which a claim would get another claim's files. These name every volume, however many there are.
  private(set) var urgent: [String] = []
  private(set) var others: [String] = []

  /// - Parameters:
  ///   - later: the present state of the same cluster, if it is known.
  ///   - history: from the restored moment to that state.
  init(restoring restored: ClusterOutline, over later: ClusterOutline?, history: VolumeHistory) {
    var (reused, freed): ([String], [String]) = ([], [])
    var (trashed, erased, probablyErased, unknown): ([VolumeView], [VolumeView], [VolumeView], [VolumeView]) = (
      [], [], [], []
    )
    for volume in restored.volumes.values {
      let trace: VolumeTrace? = volume.claimUID.flatMap { history.trace(ofClaim: $0, volume: volume.name) }
      let claims: [String] = trace?.laterClaims ?? history.claims(of: volume, after: restored.revision)
      let since: String = "since used by " + claims.joined(separator: " and ")
      if !claims.isEmpty, volume.isClaimed {
        reused.append("\(volume.claimKey ?? "") (\(volume.name), \(since))")
      } else if trace == nil, claims.contains(where: { $0 != volume.claimKey }) {
        freed.append("\(volume.name) (\(since))")
      } else if let later, let trace,
        case .erased(_, let isCertain)? = VolumeFate.erasure(of: trace, nodes: later.nodes)
      {
        if isCertain { erased.append(volume) } else { probablyErased.append(volume) }
      } else if let later, later.volumes[PastState.volumesPrefix + volume.name] == nil,
        (trace?.record.newest ?? volume).trashNode != nil
      {
        trashed.append(volume)
      } else if volume.isClaimed, volume.trashNode == nil,
        trace?.hasGap == true || later == nil && history.end.revision == 0
      {
        unknown.append(volume)
      }
    }
    let start: String = "start the cluster with --no-node and without workers"
    if !reused.isEmpty {
      urgent.append(
        "THESE CLAIMS WOULD READ AND CHANGE THE FILES OF ANOTHER CLAIM, which has had their volumes since. "
          + "Restore a later moment; or \(start), give each volume the reclaim policy Retain, "
          + "and delete the claim and its pods: "
          + reused.sorted().joined(separator: ", "))
    }
    if !freed.isEmpty {
      urgent.append(
        "THESE VOLUMES WOULD BE FREE FOR OTHER CLAIMS, WITH THE FILES OF A CLAIM that has had them since. "
          + "Restore a later moment; or \(start), and reserve or undelete them first: "
          + freed.sorted().joined(separator: ", "))
    }
    if let later {
      add(
        "these claims' volumes were made later; their data stays, and "
          + "'martlet undelete pvc NAME -n NAMESPACE --revision \(later.revision)' puts it back",
        later.volumes.filter { restored.volumes[$0.key] == nil }.map(\.value))
    }
    // A node erases its trash also while the cluster is down, so the Node's inventory may be out of date.
    add(
      "these claims get their data back from their nodes' trash, unless a node has erased it since its last report",
      trashed)
    add("THE DATA OF THESE CLAIMS IS GONE, so their pods will wait until you delete them and their claims", erased)
    add(
      "THE DATA OF THESE CLAIMS IS PROBABLY GONE, since their volumes were deleted with the reclaim policy Delete",
      probablyErased)
    add(
      "whether other claims have had these claims' volumes since can't be known, because no archive has that "
        + "time. If they may have, \(start), and look at the files first", unknown)
  }

  private mutating func add(_ text: String, _ volumes: [VolumeView]) {
    let names: [String] = volumes.map { volume in
      volume.claimKey.map { "\($0) (\(volume.name)\(volume.trashNode.map { " on " + $0 } ?? ""))" } ?? volume.name
    }
    if !names.isEmpty { others.append("\(text): \(RestorePreview.list(names))") }
  }
}
