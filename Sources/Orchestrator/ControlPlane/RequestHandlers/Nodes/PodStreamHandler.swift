import HTTPServer
import KubeAPI
import KubeClient
import KubeSchema
import Primitives

/// The subresources `pods/exec`, `pods/attach` and `pods/portforward`.
struct PodStreamHandler: Sendable {
  let reader: ObjectReader
  let authorizer: NodeAuthorizer
  let dynamicAdmission: DynamicAdmission
  let nodes: NodeConnector

  /// Exec, attach and port-forward: the connection is passed through to the pod's node as it is.
  ///
  /// What flows on it (WebSocket or SPDY, and what they carry) is between the client and the node; here it
  /// is decided who may, and where to. Only what a kubelet doesn't speak is translated (``StreamTranslation``).
  func connect(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    // A WebSocket begins with GET, but whoever may only read must not run programs.
    if call.info.verb != "create", call.resource.version.has(.authorizePodWebsocketUpgradeCreatePermission) {
      var right: RequestInfo = call.info
      right.verb = "create"
      if let why: String = await authorizer.refusal(of: right, by: call.user) {
        throw .forbidden(call.resource.groupResource, name: call.info.name, why: why)
      }
    }
    let options: Value = try await dynamicAdmission.admitConnect(call)
    guard let pod = try await reader.current(call) else { throw call.notFound }
    let uri: String = try Self.nodeTarget(of: pod, subresource: call.info.subresource, options)
    let phase = pod.value["status"]["phase"].string ?? ""
    if phase == "Succeeded" || phase == "Failed" {
      throw .badRequest(
        "cannot \(call.info.subresource) a container in a completed pod; current phase is \(phase)")
    }
    let address = try PodLocation.nodeAddress(of: pod, reader, nodes)
    guard let wanted = call.request.fields["Upgrade"], !wanted.isEmpty else {
      throw .badRequest("Upgrade request required")
    }
    let needsSPDY: Bool =
      address.isKubelet && !(address.hasWebSockets && call.resource.version.has(.extendWebSocketsToKubelet))
    let translation = needsSPDY ? StreamTranslation(call.request, options, subresource: call.info.subresource) : nil
    let answer: NodeUpgradeAnswer
    do {
      answer = try await nodes.upgrade(call.request, fields: translation?.fields, uri: uri, to: address)
    } catch {
      throw .internalError("error dialing backend: \(error)")
    }
    switch answer {
    case .refused(let status, let text):
      let message = text.split(separator: "\n").joined(separator: " ")
      switch status {
      case 400: throw .badRequest(message)
      case 403: throw StatusError(code: 403, reason: .forbidden, message: message)
      case 404: throw StatusError(code: 404, reason: .notFound, message: message)
      default: throw .internalError(message)
      }
    case .upgraded(_, let node): return translation?.response(from: node) ?? answer.response
    }
  }

  /// The path and query by which the pod's node is asked for the admitted ``ConnectOptions``.
  private static func nodeTarget(of pod: StoredObject, subresource: String, _ options: Value) throws(StatusError)
    -> String
  {
    if subresource == "portforward" {
      // Only the protocols of client libraries name the ports here; kubectl names them as it needs them.
      let ports: String = options["ports"].elements.compactMap(\.integer).map { String($0) }.joined(separator: ",")
      return try URLPath("portForward", pod.namespace, pod.name).target(ports.isEmpty ? [] : [("port", ports)])
    }
    let container: String = try PodLocation.container(of: pod.value, named: options["container"].string ?? "")
    var query: [(String, String)] = []
    for (option, name) in [("stdin", "input"), ("stdout", "output"), ("stderr", "error")] where options[option] == true
    {
      query.append((name, "1"))
    }
    if query.isEmpty { throw .badRequest("you must specify at least 1 of stdin, stdout, stderr") }
    if options["tty"] == true { query.append(("tty", "1")) }
    if subresource == "exec" {
      let command: [String] = options["command"].strings
      if command.isEmpty { throw .badRequest("you must specify at least 1 command") }
      query += command.map { ("command", $0) }
    }
    return try URLPath(subresource, pod.namespace, pod.name, container).target(query)
  }
}
