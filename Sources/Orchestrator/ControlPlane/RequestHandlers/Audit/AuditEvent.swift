import HTTPServer
import KubeAPI
import KubeSchema
import KubeYAML
import Primitives

/// One line of the audit log: an `audit.k8s.io/v1` Event as kube-apiserver writes it.
///
/// It holds bodies as they were sent. The log's own thread decodes them, so that no request waits for that.
struct AuditEvent: Sendable {
  enum Limits {
    static let userAgentBytes = 1_024
    /// A response that is larger, such as a long list, is left out.
    static let bodyBytes = 4 << 20
  }

  struct Body: Sendable {
    var bytes: [UInt8]
    var contentType: String

    /// The decoded body; null if it is not an object in an encoding that the API supports.
    var value: Value {
      if contentType.hasPrefix(ProtobufObject.mediaType) { return (try? ProtobufObject.decode(bytes)) ?? .null }
      if let value = try? Value(json: bytes) { return value }
      return contentType.contains("yaml") ? (try? YAML.parse(bytes)) ?? .null : .null
    }
  }

  let identifier: String
  let uri: String
  let info: RequestInfo
  let sourceAddresses: [String]
  let userAgent: String
  let received: Timestamp
  var decision = AuditPolicy.Decision()
  var stage = AuditStage.requestReceived
  var time: Timestamp
  /// Nil where authentication failed.
  var user: UserInfo?
  var impersonated: UserInfo?
  /// The verb that allowed a constrained impersonation.
  var constraint: String?
  /// Nil before the response.
  var code: Int?
  var requestBody: Body?
  var responseBody: Body?
  var annotations: [String: String] = [:]

  init(_ request: HTTPRequest, _ info: RequestInfo, uri: String, identifier: String, at time: Timestamp) {
    self.identifier = identifier
    self.uri = uri
    self.info = info
    self.time = time
    received = time
    sourceAddresses = Self.sourceAddresses(of: request)
    let agent = request.fields["User-Agent"] ?? ""
    userAgent =
      agent.utf8.count <= Limits.userAgentBytes
      ? agent : String(decoding: agent.utf8.prefix(Limits.userAgentBytes), as: UTF8.self) + "...TRUNCATED"
  }

  /// The addresses claimed in proxy headers, followed by the peer's address. Only the last can be trusted.
  private static func sourceAddresses(of request: HTTPRequest) -> [String] {
    var addresses = request.fields.elements(of: "X-Forwarded-For").filter(IPAddress.isValid)
    if let real = request.fields["X-Real-Ip"], IPAddress.isValid(real), !addresses.contains(real) {
      addresses.append(real)
    }
    let peer = request.connection.peerAddress
    var host: Substring = peer[..<(peer.lastIndex(of: ":") ?? peer.endIndex)]
    // An IPv4 client of a socket for both families.
    if host.hasPrefix("::ffff:"), host.contains(".") { host = host.dropFirst("::ffff:".count) }
    if addresses.last != String(host) { addresses.append(String(host)) }
    return addresses
  }

  /// About how much memory it takes.
  var bytes: Int {
    let bodies = (requestBody?.bytes.count ?? 0) + (responseBody?.bytes.count ?? 0)
    return 2_048 + 3 * uri.utf8.count + 32 * sourceAddresses.count + bodies
  }

  mutating func dropBodies() {
    (requestBody, responseBody) = (nil, nil)
    annotations["audit.k8s.io/truncated"] = "true"
  }

  var value: Value {
    let (request, response) = (requestBody?.value ?? .null, responseBody?.value ?? .null)
    var event: Value = [
      "kind": "Event", "apiVersion": "audit.k8s.io/v1", "level": Value(decision.level.rawValue),
      "auditID": Value(identifier), "stage": Value(stage.rawValue), "requestURI": Value(uri), "verb": Value(info.verb),
      "user": user?.value ?? [:],
    ]
    if let impersonated { event["impersonatedUser"] = impersonated.value }
    if let constraint { event["authenticationMetadata"] = ["impersonationConstraint": Value(constraint)] }
    event["sourceIPs"] = Value(sourceAddresses)
    if !userAgent.isEmpty { event["userAgent"] = Value(userAgent) }
    if info.isResource { event["objectRef"] = reference(to: request) }
    if let code { event["responseStatus"] = Self.status(code, response) }
    if decision.level != .metadata, !request.isNull { event["requestObject"] = shown(request) }
    if decision.level == .requestResponse, !response.isNull { event["responseObject"] = shown(response) }
    event["requestReceivedTimestamp"] = Value(received.microDescription)
    event["stageTimestamp"] = Value(time.microDescription)
    for (key, text) in annotations.sorted(by: { $0.key < $1.key }) { event["annotations"][key] = Value(text) }
    return event
  }

  private func reference(to request: Value) -> Value {
    // A create has the name in its body.
    let metadata = ["create", "update"].contains(info.verb) ? request["metadata"] : .null
    let name = [info.name, info.selectedName, metadata["name"].string ?? ""].first { !$0.isEmpty }
    let fields: [(String, String?)] = [
      ("resource", info.resource), ("namespace", info.namespace), ("name", name), ("uid", metadata["uid"].string),
      ("apiGroup", info.group), ("apiVersion", info.version), ("resourceVersion", metadata["resourceVersion"].string),
      ("subresource", info.subresource),
    ]
    var reference: Value = [:]
    for (key, text) in fields where text?.isEmpty == false { reference[key] = Value(text) }
    return reference
  }

  private static func status(_ code: Int, _ response: Value) -> Value {
    var status: Value = ["metadata": [:]]
    if response["kind"] == "Status", response["apiVersion"] == "v1" {
      for key in ["status", "message", "reason", "details"] where !response[key].isNull { status[key] = response[key] }
    }
    status["code"] = Value(code)
    return status
  }

  private func shown(_ object: Value) -> Value {
    guard decision.omitsManagedFields else { return object }
    func bare(_ object: Value) -> Value {
      var object = object
      if object["metadata"].has("managedFields") { object["metadata"].remove("managedFields") }
      return object
    }
    var shown = bare(object)
    if let items = object["items"].array { shown["items"] = .array(items.map(bare)) }
    if let rows = object["rows"].array {
      shown["rows"] = .array(
        rows.map { (row: Value) -> Value in
          var row = row
          if row.has("object") { row["object"] = bare(row["object"]) }
          return row
        })
    }
    return shown
  }
}
