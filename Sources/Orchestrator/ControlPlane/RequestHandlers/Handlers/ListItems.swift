import HTTPServer
import KubeAPI
import KubeSchema

/// Writes the items of a list in JSON. As in kube-apiserver, those of a built-in kind have no `kind` and `apiVersion`.
/// client-go clears both in a single object, so only then is a listed object equal to the same object from a get.
struct ListItems: Sendable {
  /// How the JSON of a stored object begins, up to its metadata. It is empty if the items keep their kind.
  private let head: [UInt8]

  init(of resource: ResourceDefinition, for request: HTTPRequest? = nil) {
    // Martlet's components of earlier releases need the kind in each item, and they run during a rolling upgrade.
    if resource.structure != nil || request?.fields["User-Agent"]?.hasPrefix("martlet-") == true {
      head = []
    } else {
      head = Array(#"{"kind":"\#(resource.kind.kind)","apiVersion":"\#(resource.apiVersion)","#.utf8)
    }
  }

  func item(_ object: Value) -> Value {
    if head.isEmpty { return object }
    var item: Value = object
    item.remove("kind")
    item.remove("apiVersion")
    return item
  }

  /// Appends an object that its resource serves as it is stored.
  func append(_ object: StoredObject, to bytes: inout [UInt8]) {
    let start: Int = bytes.count
    object.packed.append(to: &bytes)
    if head.isEmpty { return }
    if bytes[start...].starts(with: head) { return bytes.removeSubrange(start + 1..<start + head.count) }
    // Another program has written this record, with its members in another order.
    bytes.removeSubrange(start...)
    bytes += item(object.value).json
  }
}
