import Compression
import HTTPServer
import KubeAPI

/// A long list, written piece by piece from the cache's objects. As one array it would take the memory of the whole
/// answer, several times, for each client.
struct ListStream: Sendable {
  enum Limits {
    /// Shorter lists are sent whole. The audit log records bodies up to this size.
    static let listBytes = AuditEvent.Limits.bodyBytes
    /// A piece stays in the processor's cache on its way to the socket.
    static let pieceBytes = 64 << 10
  }

  private let objects: [StoredObject]
  private let resource: ResourceDefinition
  private let metadata: Value
  private let contentType: String
  /// Nil for JSON.
  private let protobuf: ProtobufForm?
  /// Encoded beforehand, while the request has its seat: the list begins with their length.
  private let messages: [[UInt8]]
  private let isCompressed: Bool

  /// - Returns: nil for a list that is short, or whose form is made of parsed objects.
  init?(_ objects: [StoredObject], _ call: ResourceCall, metadata: Value, _ answers: Answers) {
    protobuf = answers.protobufForm(of: call.resource)
    let isStoredJSON =
      answers.format == AnswerFormat() && call.resource.storage.isIdentity && !AnswerEncoding.isForPeople(call.request)
    guard protobuf != nil || isStoredJSON, objects.reduce(0, { $0 + $1.packed.count }) > Limits.listBytes else {
      return nil
    }
    self.objects = objects
    messages = protobuf.map { form in objects.map { $0.message(in: form, servedBy: call.resource.storage) } } ?? []
    self.metadata = metadata
    resource = call.resource
    contentType = answers.format.contentType
    isCompressed = AnswerEncoding.takesGzip(call.request.fields)
  }

  var response: HTTPResponse {
    var response = HTTPResponse(
      status: 200, fields: ["Content-Type": contentType], body: .stream { try await write(to: $0) })
    if isCompressed { AnswerEncoding.markAsGzip(&response.fields) }
    return response
  }

  private func write(to writer: ResponseWriter) async throws {
    let gzip = isCompressed ? GzipWriter() : nil
    var piece =
      protobuf?.listBeginning(messages, metadata: metadata) ?? Answers.listBeginning(of: resource, metadata: metadata)
    func send(isLast: Bool) async throws {
      guard !isCompressed || gzip?.add(piece[...], isLast: isLast) == true else {
        throw StatusError.internalError("the list can't be compressed")
      }
      try await writer.write(gzip?.takeOutput() ?? piece)
      piece.removeAll(keepingCapacity: true)
    }
    for index in objects.indices {
      if let protobuf {
        protobuf.appendItem(messages[index], to: &piece)
      } else {
        if index > 0 { piece.append(UInt8(ascii: ",")) }
        objects[index].packed.append(to: &piece)
      }
      if piece.count >= Limits.pieceBytes { try await send(isLast: false) }
    }
    if protobuf == nil { piece += "]}".utf8 }
    try await send(isLast: true)
  }
}
