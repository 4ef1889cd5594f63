import Compression
import HTTPServer
import KubeAPI
import KubeSchema

/// A long list, written piece by piece from the cache's objects. As one array it would take the memory of the whole
/// answer, several times, for each client.
struct ListStream: Sendable {
  enum Limits {
    /// Shorter lists are sent whole. The audit log records bodies up to this size.
    static let listBytes = AuditEvent.Limits.bodyBytes
    /// The same for lists that are made of parsed objects, which take up to fifty times their JSON.
    static let parsedBytes = 4 << 20
    /// A piece stays in the processor's cache on its way to the socket.
    static let pieceBytes = 64 << 10
  }

  private let objects: [StoredObject]
  private let resource: ResourceDefinition
  private let metadata: Value
  private let answers: Answers
  private let items: ListItems
  private let printer: TablePrinter
  /// Nil for JSON.
  private let protobuf: ProtobufForm?
  /// Encoded beforehand, while the request has its seat: the list begins with their length.
  private let messages: [[UInt8]]
  private let isCompressed: Bool
  /// Whether the items are the objects' own bytes. Other JSON is made of one parsed object at a time.
  private let isStoredJSON: Bool
  private let isIndented: Bool

  private init(_ objects: [StoredObject], _ call: ResourceCall, metadata: Value, _ answers: Answers) {
    self.objects = objects
    self.metadata = metadata
    self.answers = answers
    resource = call.resource
    if case .table = answers.format.form, let forList = call.resource.printer.forList {
      printer = forList(objects.map { $0.value(servedBy: call.resource) })
    } else {
      printer = call.resource.printer
    }
    items = ListItems(of: call.resource, for: call.request)
    protobuf = answers.protobufForm(of: call.resource)
    messages = protobuf.map { form in objects.map { $0.message(in: form, servedBy: call.resource.storage) } } ?? []
    isCompressed = AnswerEncoding.takesGzip(call.request.fields)
    isIndented = AnswerEncoding.isForPeople(call.request)
    func areServed() -> Bool {
      guard call.resource.structure != nil else { return call.resource.storage.isIdentity }
      return objects.allSatisfy { $0.isServed(by: call.resource) }
    }
    isStoredJSON = !isIndented && answers.format == AnswerFormat() && areServed()
  }

  /// The answer with a list: whole where it is short, and otherwise streamed. A streamed list in YAML is JSON.
  static func response(
    _ objects: [StoredObject], _ call: ResourceCall, metadata: Value, _ answers: Answers
  ) -> HTTPResponse {
    let stream = ListStream(objects, call, metadata: metadata, answers)
    if stream.protobuf != nil || stream.isStoredJSON {
      let isLong = objects.reduce(0) { $0 + $1.packed.count } > Limits.listBytes
      return isLong ? stream.response : answers.list(objects, of: call.resource, metadata: metadata, stream.items)
    }
    // The stored size says nothing here: defaults and columns are added as objects are read.
    var items: [Value] = []
    var budget = Limits.parsedBytes
    for object in objects {
      let item = stream.item(object)
      budget -= item.jsonLength(upTo: budget)
      if budget < 0 { return stream.response }
      items.append(item)
    }
    return answers.list(items: items, of: call.resource, metadata: metadata)
  }

  private func item(_ object: StoredObject) -> Value {
    answers.item(object.value(servedBy: resource), printedBy: printer, items)
  }

  private func json(of object: StoredObject) -> [UInt8] {
    let json = item(object).json
    return isIndented ? Value.indented(json, limit: json.count * AnswerEncoding.Limits.growth) ?? json : json
  }

  private var response: HTTPResponse {
    var response = HTTPResponse(
      status: 200, fields: ["Content-Type": answers.format.contentType], body: .stream { try await write(to: $0) })
    if isCompressed { AnswerEncoding.markAsGzip(&response.fields) }
    return response
  }

  private func write(to writer: ResponseWriter) async throws {
    let gzip = isCompressed ? GzipWriter() : nil
    var piece =
      protobuf?.listBeginning(messages, metadata: metadata) ?? answers.listBeginning(of: resource, metadata: metadata)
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
        if isStoredJSON { items.append(objects[index], to: &piece) } else { piece += json(of: objects[index]) }
      }
      if piece.count >= Limits.pieceBytes { try await send(isLast: false) }
    }
    if protobuf == nil { piece += "]}\n".utf8 }
    try await send(isLast: true)
  }
}
