import Compression
import HTTPServer
import HostEnvironment
import KubeAPI
import KubeSchema
import Primitives
import Synchronization

/// How a watch's events are written and sent.
///
/// | | in a response's body | on a WebSocket |
/// |---|---|---|
/// | JSON | a line each: `{"type":"ADDED","object":{…}}` | a text message each |
/// | protobuf | each behind its length | a binary message each |
struct WatchEvents: Sendable {
  enum Limits {
    /// How long a WebSocket may outlast its watch, for a client that is slow to read the rest.
    static let socketGrace: Duration = .seconds(30)
  }

  let resource: ResourceDefinition
  private let answers: Answers
  /// Nil for JSON.
  private let protobuf: ProtobufForm?
  /// Nil where the client didn't ask for a WebSocket.
  private let handshake: WebSocketHandshake?
  private let isCompressed: Bool

  /// - Parameter mayCompress: whether a client that accepts gzip gets it. A WebSocket never does.
  init(_ call: ResourceCall, mayCompress: Bool = false, now: @escaping @Sendable () -> Timestamp) throws(StatusError) {
    isCompressed = mayCompress && AnswerEncoding.takesGzip(call.request.fields)
    resource = call.resource
    answers = try Answers(call.request, now: now)
    protobuf = answers.protobufForm(of: call.resource)
    do throws(WebSocketHandshake.Malformed) { handshake = try WebSocketHandshake(call.request) } catch {
      throw .badRequest(error.description)
    }
  }

  /// Whether each event must be written alone.
  var areMessages: Bool { handshake != nil }

  // MARK: Events

  func append(_ kind: WatchCache.EventKind, _ object: StoredObject, hasColumns: Bool, to bytes: inout [UInt8]) {
    guard let protobuf else {
      return appendLine(kind.rawValue, to: &bytes) {
        answers.appendEventObject(object, of: resource, hasColumns: hasColumns, to: &$0)
      }
    }
    let message = object.message(in: protobuf, servedBy: resource.storage)
    protobuf.appendEvent(kind.rawValue, message, hasLength: !areMessages, to: &bytes)
  }

  func appendBookmark(_ revision: Revision, endsInitialEvents: Bool, to bytes: inout [UInt8]) {
    var object: Value = [
      "kind": Value(resource.kind.kind), "apiVersion": Value(resource.kind.apiVersion),
      "metadata": ["resourceVersion": Value(String(revision.rawValue))],
    ]
    if endsInitialEvents {
      object["metadata"]["annotations"] = ["k8s.io/initial-events-end": "true"]
    }
    let metadata: Value = object["metadata"]
    object = answers.convert(object, resource.printer, hasColumns: false)
    // A Table has the annotation in its row's object, where client-go reads it, and in its own metadata.
    object["metadata"] = metadata
    append("BOOKMARK", object, to: &bytes)
  }

  /// The last event of a watch that fails.
  func failure(_ error: StatusError) -> [UInt8] {
    var bytes: [UInt8] = []
    append("ERROR", error.value, to: &bytes)
    return bytes
  }

  private func append(_ type: String, _ object: Value, to bytes: inout [UInt8]) {
    guard protobuf != nil, let form = ProtobufForm(of: object) else {
      return appendLine(type, to: &bytes) { $0 += object.json }
    }
    form.appendEvent(type, form.message(json: object.json), hasLength: !areMessages, to: &bytes)
  }

  private func appendLine(_ type: String, to bytes: inout [UInt8], object: (inout [UInt8]) -> Void) {
    bytes.append(contentsOf: "{\"type\":\"".utf8)
    bytes.append(contentsOf: type.utf8)
    bytes.append(contentsOf: "\",\"object\":".utf8)
    object(&bytes)
    bytes.append(contentsOf: "}\n".utf8)
  }

  // MARK: The response

  private static func compressing(
    _ produce: @escaping @Sendable (ResponseWriter) async throws -> Void
  ) -> @Sendable (ResponseWriter) async throws -> Void {
    { writer in
      let gzip: Mutex<FlushedGzip> = Mutex(FlushedGzip())
      try await produce(
        ResponseWriter { piece in
          guard let bytes: [UInt8] = gzip.withLock({ $0.add(piece) }) else {
            throw StatusError.internalError("the watch can't be compressed")
          }
          try await writer.write(bytes)
        })
      try await writer.write(gzip.withLock { $0.finish() })
    }
  }

  func response(
    lasting duration: Duration, _ produce: @escaping @Sendable (ResponseWriter) async throws -> Void
  ) -> HTTPResponse {
    guard let handshake else {
      let type = protobuf == nil ? "application/json" : ProtobufObject.mediaType + ";stream=watch"
      var response = HTTPResponse(
        status: 200, fields: ["Content-Type": type], body: .stream(isCompressed ? Self.compressing(produce) : produce))
      if isCompressed { AnswerEncoding.markAsGzip(&response.fields) }
      return response
    }
    // No subprotocol changes the events. A browser that names any must be given one of them.
    return handshake.response(
      protocolName: handshake.offers.first ?? "", framing: protobuf == nil ? .textWebSocket : .webSocket
    ) { client in
      await withTaskGroup(of: Void.self) { group in
        group.addTask { try? await produce(ResponseWriter { try await client.write($0) }) }
        // Clients send no data, so read only to notice when they disconnect.
        group.addTask { while (try? await client.read()) != nil {} }
        group.addTask { try? await Task.pause(for: duration + Limits.socketGrace) }
        await group.next()
        // Cancelling the read closes the connection, which ends a blocked write.
        group.cancelAll()
      }
    }
  }
}
