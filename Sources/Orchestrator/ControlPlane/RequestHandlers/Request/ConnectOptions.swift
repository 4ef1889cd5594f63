import HTTPServer
import KubeAPI
import KubeClient
import KubeSchema

/// The options of exec, attach, port-forward and proxy as an object, such as `PodExecOptions`.
enum ConnectOptions {
  /// The fields of each subresource's options, with their Go types. Kubernetes publishes no schema for them.
  private static func fields(of subresource: String) -> [String: String] {
    if subresource == "proxy" { return ["path": "string"] }
    if subresource == "portforward" { return ["ports": "[]int32"] }
    var fields: [String: String] = ["container": "string"]
    for name in ["stdin", "stdout", "stderr", "tty"] { fields[name] = "bool" }
    if subresource == "exec" { fields["command"] = "[]string" }
    return fields
  }

  /// Checks what a webhook or a policy made of the options, so that validation sees what the handler acts on.
  ///
  /// - Parameter isStrict: unknown fields are an error, and not dropped.
  /// - Throws: 500 for another kind, or a field of the wrong type.
  static func decode(_ changed: Value, from old: Value, of subresource: String, isStrict: Bool) throws(StatusError)
    -> Value
  {
    let (kind, fields): (String, [String: String]) = (old["kind"].string ?? "", fields(of: subresource))
    guard changed["kind"] == old["kind"] else { throw .internalError("the mutated object is no \(kind)") }
    var options: Value = ["kind": old["kind"], "apiVersion": old["apiVersion"]]
    for member in changed.members where !options.has(member.key) && !member.value.isNull {
      guard let type: String = fields[member.key] else {
        if isStrict { throw .internalError(StatusError.strictMessage(unknown: [member.key], duplicates: [])) }
        continue
      }
      switch (type, member.value) {
      case ("string", .string), ("bool", .bool): break
      case ("[]string", .array(let list)) where list.allSatisfy({ $0.string != nil }): break
      case ("[]int32", .array(let list)) where list.allSatisfy({ $0.integer.flatMap(Int32.init(exactly:)) != nil }):
        break
      default: throw .internalError("the mutated \(kind).\(member.key) is not of type \(type)")
      }
      // As after `parse`, an empty value is absent.
      if ![false, "", []].contains(member.value) { options[member.key] = member.value }
    }
    return options
  }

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
