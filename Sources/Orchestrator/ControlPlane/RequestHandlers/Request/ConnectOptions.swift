import HTTPServer
import KubeAPI
import KubeClient
import KubeSchema

/// The options of exec, attach, port-forward and proxy as an object, such as `PodExecOptions`.
enum ConnectOptions {
  /// - Throws: 400 for a dry run, which a connection can't honour, and for an invalid port.
  static func parse(_ call: ResourceCall) throws(StatusError) -> Value {
    let (target, kind) = (call.request.target, call.resource.subresource(call.info.subresource)?.kind)
    if target.value(of: "dryRun") != nil { throw .badRequest("dryRun is not supported") }
    var options: Value = ["kind": Value(kind?.kind), "apiVersion": Value(kind?.apiVersion)]
    switch call.info.subresource {
    case "proxy":
      if case let path = proxyPath(of: call), !path.isEmpty { options["path"] = Value(path) }
    case "portforward":
      for text in target.values(of: "ports").flatMap({ $0.split(separator: ",", omittingEmptySubsequences: false) }) {
        guard let port = UInt16(text), text.allSatisfy(\.isNumber) else {
          throw .badRequest("invalid port \(quoted(String(text)))")
        }
        options["ports"].append(.integer(Int64(port)))
      }
    default:
      for name in ["stdin", "stdout", "stderr", "tty"] where target.isTrue(name) { options[name] = true }
      if let name = target.value(of: "container"), !name.isEmpty { options["container"] = Value(name) }
      let command: [String] = target.values(of: "command")
      if call.info.subresource == "exec", !command.isEmpty { options["command"] = Value(command) }
    }
    return options
  }

  /// The decoded path after `proxy`. Repeated and trailing slashes stay, because the pod gets them too.
  static func proxyPath(of call: ResourceCall) -> String {
    let target: RequestTarget = call.request.target
    var remaining: ArraySlice<String> = target.segments[...]
    var path: String = ""
    for part in target.rawPath.utf8.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false) {
      let isAfterProxy: Bool = remaining.count <= call.info.rest.count
      let segment: String = part.isEmpty ? "" : remaining.popFirst() ?? ""
      if isAfterProxy { path += "/" + segment }
    }
    return path
  }
}
