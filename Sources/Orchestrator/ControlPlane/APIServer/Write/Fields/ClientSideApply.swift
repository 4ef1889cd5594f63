import KubeAPI
import KubeKinds

/// The way between kubectl's client-side apply and server-side apply, in both directions.
///
/// Source: Kubernetes, "Server-Side Apply", upgrading from client-side apply and downgrading to it.
struct ClientSideApply {
  enum Limits {
    /// All annotations of an object, keys and values.
    static let annotationBytes = 256 << 10
  }

  private static let annotation = "kubectl.kubernetes.io/last-applied-configuration"
  private let shape: MergeShape

  /// Nil for other managers than kubectl.
  init?(manager: String, shape: MergeShape) {
    guard manager == "kubectl" else { return nil }
    self.shape = shape
  }

  /// The fields that are still as kubectl's last client-side apply left them. It may change them whoever owns them.
  func unchangedFields(of live: Value) -> FieldSet {
    guard let text = live["metadata"]["annotations"][Self.annotation].string, let applied = try? Value(json: text),
      applied["apiVersion"] == live["apiVersion"]
    else { return FieldSet() }
    let since = FieldChanges(from: applied, to: live, shape, without: UnownedFields())
    return FieldSet(of: applied, shape).subtracting(since.changed).subtracting(since.removed)
  }

  /// Renews the annotation where there is one: the next client-side apply begins with it. Its owner stays the same. By
  /// that kubectl knows whose fields to take over.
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
    // Objects too large for the annotation are a reason to apply on the server's side.
    if bytes > Limits.annotationBytes { object["metadata"]["annotations"].remove(Self.annotation) }
  }
}
