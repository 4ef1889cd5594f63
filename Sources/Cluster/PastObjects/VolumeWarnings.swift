import KubeAPI

/// What a restore does to volumes. It takes their objects back in time, but not their files. Pure.
struct VolumeWarnings {
  /// The warnings about volumes with another claim's files. These name every volume, however many there are.
  private(set) var urgent: [String] = []
  private(set) var others: [String] = []
  /// The volumes that the restore gives to no claim, as it stores them: released by their last claims, and retained.
  private(set) var withheld: [PastObject] = []

  /// - Parameters:
  ///   - later: the present state of the same cluster, if it is known.
  ///   - history: from the restored moment to that state.
  ///   - forced: the volumes that `--bind-volume` names.
  init(restoring restored: ClusterOutline, over later: ClusterOutline?, history: VolumeHistory, forced: Set<String>) {
    var (reused, freed, parted, released): ([String], [String], [String], [String]) = ([], [], [], [])
    var (trashed, erased, probablyErased, unknown): ([VolumeView], [VolumeView], [VolumeView], [VolumeView]) = (
      [], [], [], []
    )
    for (key, volume) in restored.volumes.sorted(by: { $0.key < $1.key }) {
      let trace: VolumeTrace? = volume.claimUID.flatMap { history.trace(ofClaim: $0, volume: volume.name) }
      let claims: [String] = trace?.laterClaims ?? history.claims(of: volume, after: restored.revision)
      let since: String = "since used by " + claims.joined(separator: " and ")
      let ofClaim: String = "\(volume.claimKey ?? "") (\(volume.name), \(since))"
      // A later claim of the same name is usually the same application's, which a restore must not keep waiting.
      let strangers: [String] = claims.filter { $0 != volume.claimKey }
      if !forced.contains(volume.name), let use = history.lastUse(of: volume, by: strangers, after: restored.revision) {
        withheld.append(PastObject(key: key, object: Self.released(volume, by: use)))
        if volume.isClaimed { parted.append(ofClaim) } else { released.append("\(volume.name) (\(since))") }
      } else if !claims.isEmpty, volume.isClaimed {
        reused.append(ofClaim)
      } else if trace == nil, !strangers.isEmpty {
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
    warn(
      "THESE CLAIMS DON'T GET THEIR VOLUMES BACK, since those have the files of another claim by now", parted,
      then:
        ". Their pods will wait until you delete them and their claims. To avoid that, restore a later moment. If a "
        + "volume has only its former claim's files, name it with --bind-volume")
    warn("these volumes have the files of a later claim, so they come back released and retained", released)
    warn(
      "THESE CLAIMS WOULD READ AND CHANGE THE FILES OF ANOTHER CLAIM, which has had their volumes since. "
        + "Restore a later moment; or \(start), give each volume the reclaim policy Retain, "
        + "and delete the claim and its pods", reused)
    warn(
      "THESE VOLUMES WOULD BE FREE FOR OTHER CLAIMS, WITH THE FILES OF A CLAIM that has had them since. "
        + "Restore a later moment; or \(start), and reserve or undelete them first", freed)
    if let later {
      let kept: Set<String> = Set(withheld.map(\.key))
      let volumes: [VolumeView] = later.volumes
        .filter { restored.volumes[$0.key] == nil || kept.contains($0.key) && $0.value.isClaimed }.map(\.value)
      let claim: Value = volumes.count == 1 ? volumes[0].claim : .null
      let (name, namespace): (String, String) = (
        claim["name"].string ?? "NAME", claim["namespace"].string ?? "NAMESPACE"
      )
      // After a power cut, the archive ends a little before the store.
      let revision: Int64 = min(later.revision, history.end.revision)
      let isArchived: (VolumeView) -> Bool = { history.hasArchived($0, through: revision) }
      add(
        "these claims or their volumes were made later, and their data stays. "
          + "'martlet undelete pvc \(name) -n \(namespace) --revision \(revision)' prints the manifests that put "
          + "a claim back, and with the words 'namespace \(namespace)' those of a whole namespace",
        volumes.filter(isArchived))
      add(
        "the data of these newer claims stays on their volumes, but no archive has their manifests",
        volumes.filter { !isArchived($0) })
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

  /// No node mounts a volume for another claim than `claimRef` names, and nothing binds or erases a retained one.
  private static func released(_ volume: VolumeView, by use: VolumeHistory.Version) -> Value {
    let names: [Value] = (use.claim ?? "").split(separator: "/").map { Value(String($0)) }
    var object: Value = volume.object
    object["spec"]["claimRef"] = [
      "apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": names.first ?? "", "name": names.last ?? "",
      "uid": Value(use.claimUID ?? ""),
    ]
    object["spec"]["persistentVolumeReclaimPolicy"] = "Retain"
    object["status"]["phase"] = "Released"
    return object
  }

  private mutating func warn(_ text: String, _ names: [String], then remedy: String = "") {
    if !names.isEmpty { urgent.append("\(text): \(names.sorted().joined(separator: ", "))\(remedy)") }
  }

  private mutating func add(_ text: String, _ volumes: [VolumeView]) {
    let names: [String] = volumes.map { volume in
      volume.claimKey.map { "\($0) (\(volume.name)\(volume.trashNode.map { " on " + $0 } ?? ""))" } ?? volume.name
    }
    if !names.isEmpty { others.append("\(text): \(RestorePreview.list(names))") }
  }
}
