import KubeAPI
import KubeSchema

/// Migrates objects from kubectl's client-side apply to server-side apply, and back.
///
/// Source: Kubernetes, "Server-Side Apply", upgrading from client-side apply and downgrading to it.
struct ClientSideApply {
  enum Limits {
    /// The maximum total size of an object's annotations, counting keys and values.
    static let annotationBytes = 256 << 10
  }

  private static let annotation = "kubectl.kubernetes.io/last-applied-configuration"
  private let shape: MergeShape

  /// Nil for other managers than kubectl.
  init?(manager: String, shape: MergeShape) {
    guard manager == "kubectl" else { return nil }
    self.shape = shape
  }

  /// The fields that are unchanged since kubectl's last client-side apply. kubectl may change them without a conflict,
  /// even if another manager owns them.
  func unchangedFields(of live: Value) -> FieldSet {
    guard let text = live["metadata"]["annotations"][Self.annotation].string, let applied = try? Value(json: text),
      applied["apiVersion"] == live["apiVersion"]
    else { return FieldSet() }
    let since = FieldChanges(from: applied, to: live, shape, without: UnownedFields())
    return FieldSet(of: applied, shape).subtracting(since.changed).subtracting(since.removed)
  }

  /// Updates the last-applied annotation if the object has one, because the next client-side apply starts from it. The
  /// annotation keeps its field manager: kubectl uses that to find the manager whose fields it takes over.
  func record(_ configuration: Value, in object: inout Value) {
    if object["metadata"]["annotations"][Self.annotation].isEmpty { return }
    var applied = configuration
    if applied["metadata"]["annotations"].has(Self.annotation) {
      applied["metadata"]["annotations"].remove(Self.annotation)
    }
    object["metadata"]["annotations"][Self.annotation] = Value(applied.jsonString + "\n")
    let bytes = object["metadata"]["annotations"].members.reduce(0) {
      $0 + $1.key.utf8.count + ($1.value.string?.utf8.count ?? 0)
    }
    // Drop an annotation that doesn't fit: users choose server-side apply for objects that are too large for it.
    if bytes > Limits.annotationBytes { object["metadata"]["annotations"].remove(Self.annotation) }
  }
}
