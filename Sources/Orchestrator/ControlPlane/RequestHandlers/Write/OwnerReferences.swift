import KubeAPI

extension WriteOptions {
  private static let ownerFields = ["apiVersion", "kind", "name", "uid", "controller", "blockOwnerDeletion"]

  /// Takes out owners that an object names twice, and tells the client of it.
  func dropRepeatedOwners(of object: inout Value) {
    let owners = object["metadata"]["ownerReferences"].elements
    if owners.count < 2 { return }
    var kept: [Value] = []
    var repeated: [String] = []
    var seen: Set<[String]> = []
    for owner in owners {
      if seen.insert(Self.ownerFields.map { owner[$0].jsonString }).inserted {
        kept.append(owner)
      } else {
        repeated.append(owner["uid"].string ?? "")
      }
    }
    if repeated.isEmpty { return }
    object["metadata"]["ownerReferences"] = .array(kept)
    warnings?.add([
      ".metadata.ownerReferences contains duplicate entries; API server dedups owner references in 1.20+, and may "
        + "reject such requests as early as 1.24; please fix your requests; duplicate UID(s) observed: "
        + repeated.joined(separator: ", ")
    ])
  }
}
