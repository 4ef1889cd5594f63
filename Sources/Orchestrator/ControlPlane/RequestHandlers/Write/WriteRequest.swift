import KubeAPI
import KubeSchema

/// The inputs of a write, which stay constant through all of its steps.
final class WriteRequest: Sendable {
  let resource: ResourceDefinition
  /// Empty for a cluster-scoped resource.
  let namespace: String
  /// The object that an update replaces; nil for a create.
  let replaced: StoredObject?
  /// Empty for the object itself.
  let subresource: String
  /// Nil where the object comes with its managedFields.
  let fields: FieldManager?
  let options: WriteOptions
  let now: Timestamp

  init(
    resource: ResourceDefinition, namespace: String, replaced: StoredObject?, subresource: String,
    fields: FieldManager?, options: WriteOptions, now: Timestamp
  ) {
    self.resource = resource
    self.namespace = namespace
    self.replaced = replaced
    self.subresource = subresource
    self.fields = fields
    self.options = options
    self.now = now
  }

  var isCreate: Bool { replaced == nil }
}

/// What the steps of a write change, and what they leave for later steps.
struct WriteState {
  var object: Value
  /// The replaced object in the request's version; null for a create.
  var old: Value = .null
  /// The update changes nothing. `object` is `old` then.
  var isNoOp = false
  /// Whether the object to create came with a resourceVersion. Zero and non-numeric values don't count.
  var createsWithRevision: Bool = false
  /// The decision about accepted names, if the object is a CustomResourceDefinition.
  var naming: CustomResourceNaming.Decision?
  /// The state of cluster IP and node port allocation, if the object is a Service.
  var allocation = ServiceAllocator.Progress()
}

/// How a write ended. The object is as it is now, or as it was when it was deleted.
package enum WriteResult {
  case stored(StoredObject)
  case deleted(StoredObject)
  case unchanged(StoredObject)

  var object: StoredObject {
    switch self {
    case .stored(let object), .deleted(let object), .unchanged(let object): object
    }
  }
}
