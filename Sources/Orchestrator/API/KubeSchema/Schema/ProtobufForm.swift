import KubeAPI

/// Writes objects of one kind as Kubernetes' protobuf: alone, in a list, or in a watch's event.
///
/// All three contain the same `message`, so a server makes that once.
///
///     body    k8s\0  {1: {1: apiVersion, 2: kind}, 2: message}
///     list    a body whose message is {1: metadata, 2: message, 2: message, …}
///     event   {1: type, 2: {1: body}}, in a stream behind its length as four bytes, big-endian
///
/// Source: Kubernetes API concepts, "Kubernetes Protobuf encoding".
public struct ProtobufForm: Sendable {
  private let type: TypeSchema
  private let kind: GroupVersionKind
  /// What precedes the message's field in a body.
  private let head: [UInt8]

  /// - Returns: nil for kinds without a protobuf form: custom resources and Tables.
  public init?(_ kind: GroupVersionKind) {
    if kind == Self.partialMetadata.kind {
      self = .partialMetadata
    } else if let schema = SchemaCatalog.kubernetes.schema(for: kind) {
      self.init(schema.type, kind)
    } else {
      return nil
    }
  }

  /// The form of the kind that an object names.
  public init?(of object: Value) {
    guard let version = GroupVersion(apiVersion: object["apiVersion"].string ?? "") else { return nil }
    self.init(GroupVersionKind(version, object["kind"].string ?? ""))
  }

  private init(_ type: TypeSchema, _ kind: GroupVersionKind) {
    self.type = type
    self.kind = kind
    head = Self.head(kind.apiVersion, kind.kind)
  }

  /// The metadata alone, of an object of any kind.
  public static let partialMetadata = ProtobufForm(
    holding("meta.v1.ObjectMeta"), GroupVersionKind(group: "meta.k8s.io", version: "v1", kind: "PartialObjectMetadata"))

  private static let listHead = holding("meta.v1.ListMeta")

  /// A type with metadata and nothing else.
  private static func holding(_ metadata: String) -> TypeSchema {
    let type = SchemaCatalog.kubernetes.schema(named: metadata).map { FieldType.object($0.id) } ?? .any
    return TypeSchema(name: metadata, fields: [FieldSchema(name: "metadata", type: type, numbers: [1])])
  }

  /// Equal for any two forms that encode an object to the same message.
  public var id: ObjectIdentifier { ObjectIdentifier(type) }

  /// An object's fields. O(n).
  public func message(json: [UInt8]) -> [UInt8] { ProtobufEncoder.encode(json, as: type) }

  public func body(_ message: [UInt8]) -> [UInt8] {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(bodySize(message))
    appendBody(message, to: &bytes)
    return bytes
  }

  public func list(_ messages: [[UInt8]], metadata: Value) -> [UInt8] {
    var bytes = listBeginning(messages, metadata: metadata)
    bytes.reserveCapacity(messages.reduce(bytes.count) { $0 + Self.fieldSize($1.count) })
    for message in messages { appendItem(message, to: &bytes) }
    return bytes
  }

  /// The bytes of an encoded list that precede its items.
  public func listBeginning(_ messages: [[UInt8]], metadata: Value) -> [UInt8] {
    let first = ProtobufEncoder.encode((["metadata": metadata] as Value).json, as: Self.listHead)
    let size = messages.reduce(first.count) { $0 + Self.fieldSize($1.count) }
    var bytes = Self.head(kind.apiVersion, kind.kind + "List")
    bytes.appendProtobufHead(2, length: size)
    return bytes + first
  }

  public func appendItem(_ message: [UInt8], to bytes: inout [UInt8]) {
    bytes.appendProtobufHead(2, length: message.count)
    bytes += message
  }

  /// - Parameter hasLength: whether to write a length prefix; false on a WebSocket, whose messages delimit the events.
  public func appendEvent(_ type: String, _ message: [UInt8], hasLength: Bool, to bytes: inout [UInt8]) {
    let body = bodySize(message)
    if hasLength {
      let size = Self.fieldSize(type.utf8.count) + Self.fieldSize(Self.fieldSize(body))
      withUnsafeBytes(of: UInt32(size).bigEndian) { bytes += $0 }
    }
    bytes.appendProtobufHead(1, length: type.utf8.count)
    bytes += type.utf8
    bytes.appendProtobufHead(2, length: Self.fieldSize(body))
    bytes.appendProtobufHead(1, length: body)
    appendBody(message, to: &bytes)
  }

  private func bodySize(_ message: [UInt8]) -> Int { head.count + Self.fieldSize(message.count) }

  private func appendBody(_ message: [UInt8], to bytes: inout [UInt8]) {
    bytes += head
    bytes.appendProtobufHead(2, length: message.count)
    bytes += message
  }

  private static func head(_ apiVersion: String, _ kind: String) -> [UInt8] {
    var bytes = ProtobufObject.magic
    bytes.appendProtobufHead(1, length: fieldSize(apiVersion.utf8.count) + fieldSize(kind.utf8.count))
    bytes.appendProtobufHead(1, length: apiVersion.utf8.count)
    bytes += apiVersion.utf8
    bytes.appendProtobufHead(2, length: kind.utf8.count)
    bytes += kind.utf8
    return bytes
  }

  /// The encoded size of a field with `length` bytes of content and a field number below 16.
  private static func fieldSize(_ length: Int) -> Int { 1 + ProtobufEncoder.varintSize(length) + length }
}
