import KubeAPI

/// Decides whether an object that no file has any more may be deleted. Pure.
///
/// A file may name an object that somebody else has made, as a tool's manifest names its Namespace. So each object gets
/// an annotation that says where it came from. The annotation isn't part of the server-side apply, so it stays when the
/// object moves to another file, and when a machine with an earlier release applies the object.
enum PruneRule {
  static let fieldManager: String = "martlet-manifests"
  /// The value is the object's UID if a file created it, which a copy of the object can't inherit, or else `adopted`.
  static let originKey: String = "martlet.io/manifest-origin"
  /// The annotation by which an object asks to be pruned, with `true`, or to be kept, with `false`.
  static let requestKey: String = "martlet.io/prune"
  private static let adopted: String = "adopted"

  /// The value for `originKey` after an apply; nil if the annotation stays as it is.
  ///
  /// - Parameter before: the object before the apply; nil if there was none.
  static func origin(of applied: Value, before: Value?) -> String? {
    let uid: String? = applied["metadata"]["uid"].string
    guard let before: Value else { return uid }
    let metadata: Value = before["metadata"]
    let isKnown: Bool =
      metadata["labels"].has(ManifestRecord.label) || metadata["annotations"][originKey].string == uid
    return isKnown ? nil : adopted
  }

  /// - Parameter record: the ConfigMap of the file's `ManifestRecord`.
  /// - Returns: why the object stays; nil if it is deleted.
  static func reasonToKeep(_ live: Value, as reference: ManifestReference, record: Value) -> String? {
    let request: String? = live["metadata"]["annotations"][requestKey].string
    guard isCreatedByFile(live, record: record) else { return "no file created it" }
    if request == "false" { return "it has the annotation \(requestKey): \"false\"" }
    guard reference.holdsData, request != "true" else { return nil }
    return "it may hold data, and lacks the annotation \(requestKey): \"true\""
  }

  /// Whether deleting a Namespace or a CustomResourceDefinition would also delete the other object.
  static func contains(_ live: Value, as reference: ManifestReference, _ other: ManifestReference) -> Bool {
    guard reference.isPrerequisite else { return false }
    if reference.kind.group.isEmpty { return other.namespace == reference.name }
    return other.kind.group == live["spec"]["group"].string && other.kind.kind == live["spec"]["names"]["kind"].string
  }

  private static func isCreatedByFile(_ live: Value, record: Value) -> Bool {
    let metadata: Value = live["metadata"]
    if let origin: String = metadata["annotations"][originKey].string { return origin == metadata["uid"].string }
    // Releases before 0.5 wrote no origin. Their object counts if it is no older than the file's record, and if nobody
    // else has written more than its status.
    guard let created: String = metadata["creationTimestamp"].string,
      let recorded: String = record["metadata"]["creationTimestamp"].string, created >= recorded
    else { return false }
    return metadata["managedFields"].elements.allSatisfy {
      $0["manager"].string == fieldManager || $0["subresource"].string == "status"
    }
  }
}

extension ManifestReference {
  /// Whether deleting the object deletes data that no file can bring back.
  fileprivate var holdsData: Bool {
    isPrerequisite || kind.group.isEmpty && ["PersistentVolumeClaim", "PersistentVolume"].contains(kind.kind)
  }
}
