import HTTPServer
import KubeAPI
import Primitives

/// The subresource `pods/log`.
struct PodLogHandler: Sendable {
  /// The query items of a log request, and whether they are numbers.
  private static let logOptions: [(name: String, isNumber: Bool)] = [
    ("follow", false), ("previous", false), ("timestamps", false), ("sinceSeconds", true),
    ("sinceTime", false), ("tailLines", true), ("limitBytes", true), ("stream", false),
  ]

  let reader: ObjectReader
  let nodes: NodeConnector

  /// A container's log, passed through from the node as it comes.
  func get(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    guard let pod = try await reader.current(call) else { throw call.notFound }
    let query = try Self.logQuery(call.request.target, pod: pod.name)
    let container = try PodLocation.container(of: pod.value, call.request.target)
    // A pod without a node has written nothing yet, which is no error.
    if PodView(pod.value).nodeName.isEmpty { return HTTPResponse(status: 204, fields: [:], body: .bytes([])) }
    let address = try PodLocation.nodeAddress(of: pod, reader, nodes)
    let socket = try LogSocket(call.request)
    let uri = "/containerLogs/\(pod.namespace)/\(pod.name)/\(container)\(query)"
    let answer: NodeAnswer
    do {
      answer = try await nodes.get(uri, from: address)
    } catch {
      throw .internalError(
        "Get \"https://\(address.urlHost):\(address.port)\(uri)\": \(error)")
    }
    guard answer.head.status == 200 else { throw await Self.failure(answer) }
    if let socket {
      return socket.response(closing: { answer.close() }, next: { try await answer.next() })
    }
    return HTTPResponse(
      status: 200, fields: ["Content-Type": "text/plain"],
      body: .stream { writer in
        defer { answer.close() }
        while let piece = try await answer.next() { try await writer.write(piece) }
      })
  }

  private static func logQuery(_ target: RequestTarget, pod: String) throws(StatusError) -> String {
    var items: [String] = []
    var errors: [FieldError] = []
    for (name, isNumber) in logOptions {
      guard let value = target.value(of: name) else { continue }
      if isNumber {
        guard let number = Int64(value) else {
          throw .badRequest("strconv.ParseInt: parsing \(quoted(value)): invalid syntax")
        }
        if number < (name == "tailLines" ? 0 : 1) {
          errors.append(
            .invalid(
              FieldPath(name), .integer(number),
              name == "tailLines"
                ? "must be greater than or equal to 0" : "must be greater than 0"))
        }
      }
      // What could end the item or begin another one must not get through.
      let isPlain = value.utf8.allSatisfy {
        ($0 | 0x20 >= 0x61 && $0 | 0x20 <= 0x7A) || ($0 >= 0x2D && $0 <= 0x3A)
      }
      guard isPlain else { throw .badRequest("invalid value for \(name): \(quoted(value))") }
      items.append("\(name)=\(value)")
    }
    if target.value(of: "sinceSeconds") != nil, target.value(of: "sinceTime") != nil {
      errors.append(
        .forbidden(.root, "at most one of `sinceTime` or `sinceSeconds` may be specified"))
    }
    if !errors.isEmpty {
      throw .invalid(
        GroupVersionKind(group: "", version: "v1", kind: "PodLogOptions"), name: pod, errors)
    }
    return items.isEmpty ? "" : "?" + items.joined(separator: "&")
  }

  /// What a node answered instead of a log.
  private static func failure(_ answer: NodeAnswer) async -> StatusError {
    defer { answer.close() }
    var text: [UInt8] = []
    while text.count < 16_384, let piece = try? await answer.next() { text += piece }
    let message = String(decoding: text.prefix(16_384), as: UTF8.self)
      .split(separator: "\n").joined(separator: " ")
    switch answer.head.status {
    case 400: return .badRequest(message)
    case 404:
      return StatusError(code: 404, reason: .notFound, message: message)
    default: return .internalError(message)
    }
  }
}
