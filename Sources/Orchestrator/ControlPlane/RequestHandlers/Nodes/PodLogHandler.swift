import HTTPServer
import KubeAPI
import KubeClient
import Primitives

/// The subresource `pods/log`.
struct PodLogHandler: Sendable {
  let reader: ObjectReader
  let nodes: NodeConnector

  /// A container's log, passed through from the node as it comes.
  func get(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    guard let pod = try await reader.current(call) else { throw call.notFound }
    let query = try Self.logQuery(call.request.target, pod: pod.name)
    let container = try PodLocation.container(of: pod.value, named: call.request.target.value(of: "container") ?? "")
    // A pod without a node has written nothing yet, which is no error.
    if PodView(pod.value).nodeName.isEmpty { return HTTPResponse(status: 204, fields: [:], body: .bytes([])) }
    let address = try PodLocation.nodeAddress(of: pod, reader, nodes)
    let socket = try LogSocket(call.request)
    let uri: String = try URLPath("containerLogs", pod.namespace, pod.name, container).target() + query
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

  /// The query for the node, in the spelling that every kubelet reads.
  private static func logQuery(_ target: RequestTarget, pod: String) throws(StatusError) -> String {
    var items: [String] = ["follow", "previous", "timestamps"].filter(target.isTrue).map { "\($0)=true" }
    var errors: [FieldError] = []
    for name in ["tailLines", "limitBytes", "sinceSeconds"] {
      guard let number = try target.integer(name) else { continue }
      if number < (name == "tailLines" ? 0 : 1) {
        let bound: String = name == "tailLines" ? "greater than or equal to 0" : "greater than 0"
        errors.append(.invalid(FieldPath(name), .integer(number), "must be \(bound)"))
      }
      items.append("\(name)=\(number)")
    }
    if let time = try target.time("sinceTime") {
      items.append("sinceTime=\(time.nanosecondText)")
      if try target.integer("sinceSeconds") != nil {
        errors.append(.forbidden(FieldPath("[]"), "at most one of `sinceTime` or `sinceSeconds` may be specified"))
      }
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
