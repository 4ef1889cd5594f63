import HTTP1Client
import HTTPServer
import KubeAPI
import NIOHTTP1

/// A request on its way through this server to a pod, and what comes back.
///
/// Both keep what they say, but for what is between the client and this server: the connection, and who the client is.
struct ProxyExchange: Sendable {
  let request: HTTPRequest
  let address: ServiceEndpoints.Address
  /// The path of this server below which the pod's own paths are.
  let prefix: String
  /// The pod's path, as the client wrote it; empty where that ends with `proxy`.
  private(set) var path: String

  /// - Parameter segments: how many segments of the path are this server's.
  init(_ request: HTTPRequest, to address: ServiceEndpoints.Address, behind segments: Int) {
    self.request = request
    self.address = address
    let whole = request.target.rawPath.utf8
    var rest = whole[...]
    let slash = UInt8(ascii: "/")
    for _ in 0..<segments { rest = rest.drop { $0 == slash }.drop { $0 != slash } }
    prefix = Self.escaped(whole[..<rest.startIndex])
    path = Self.escaped(rest)
  }

  /// - Parameter options: the admitted ``ConnectOptions``, whose path a webhook may have changed.
  init(_ call: ResourceCall, _ options: Value, to address: ServiceEndpoints.Address) {
    self.init(call.request, to: address, behind: call.request.target.segments.count - call.info.rest.count)
    let admitted: String = options["path"].string ?? ""
    if admitted == ConnectOptions.proxyPath(of: call) { return }
    path = (admitted.utf8.first == UInt8(ascii: "/") ? "" : "/") + PercentEncoding.encode(admitted, keeping: "/")
  }

  /// Escapes what would end a request's line, or a field.
  private static func escaped(_ text: Substring.UTF8View) -> String {
    if text.allSatisfy({ $0 > 0x20 && $0 < 0x7F }) { return String(decoding: text, as: UTF8.self) }
    return text.map {
      $0 > 0x20 && $0 < 0x7F
        ? String(UnicodeScalar($0)) : "%" + ($0 < 16 ? "0" : "") + String($0, radix: 16)
    }.joined()
  }

  private var query: String {
    let query = request.target.rawQuery
    return query.isEmpty ? "" : "?" + Self.escaped(query[...].utf8)
  }

  /// Relative links of a pod's first page lead below `proxy` only from an address that ends in a slash.
  var redirection: HTTPResponse? {
    guard path.isEmpty, ["GET", "HEAD"].contains(request.method) else { return nil }
    return HTTPResponse(status: 301, fields: ["Location": "\(prefix)/\(query)"])
  }

  // MARK: There

  /// Whether the client wants to leave HTTP.
  var isUpgrade: Bool {
    request.fields.contains("Upgrade")
      && request.fields.elements(of: "Connection").contains { $0.lowercased() == "upgrade" }
  }

  /// The request to leave HTTP: that, too, is the pod's to answer.
  var upgrade: HTTPRequestHead {
    var head = head(of: outgoing)
    if request.method != "GET" { head.headers.add(name: "content-length", value: "0") }
    head.headers.add(name: "connection", value: "Upgrade")
    for value in request.fields.values(of: "Upgrade") {
      head.headers.add(name: "upgrade", value: value)
    }
    return head
  }

  /// The head of a request as it goes out.
  func head(of outgoing: OutgoingRequest) -> HTTPRequestHead {
    var head = HTTPRequestHead(
      version: .http1_1, method: HTTPMethod(rawValue: outgoing.method), uri: outgoing.target)
    for (name, value) in outgoing.headers { head.headers.add(name: name, value: value) }
    if !head.headers.contains(name: "host") {
      head.headers.add(name: "host", value: "\(host):\(address.port)")
    }
    return head
  }

  /// The pod's address, as a URL has it.
  private var host: String { address.host.contains(":") ? "[\(address.host)]" : address.host }

  var outgoing: OutgoingRequest {
    let connectionNames = Self.connectionNames(of: request.fields)
    var headers = request.fields.fields.map { (name: $0.name.lowercased(), value: $0.value) }
    headers.removeAll {
      connectionNames.contains($0.name)
        // The client has been told to go on.
        || ["authorization", "expect", "x-forwarded-uri"].contains($0.name)
        || $0.name.hasPrefix("impersonate-") || $0.name.hasPrefix("x-remote-")
    }
    // A browser that wants a page: its links can't be read when it is compressed.
    if request.fields.elements(of: "Accept").contains(where: { $0.lowercased().hasPrefix("text/html") }) {
      headers.removeAll { $0.name == "accept-encoding" }
    }
    let peer = request.connection.peerAddress
    if let colon = peer.lastIndex(of: ":") {
      headers.append(("x-forwarded-for", String(peer[..<colon])))
    }
    headers.append(("x-forwarded-uri", prefix + path))
    var outgoing = OutgoingRequest(
      method: request.method, target: PercentEncoding.encodeForbidden(in: (path.isEmpty ? "/" : path) + query),
      headers: headers,
      body: request.body)
    if let body = request.stream {
      if let length = request.fields["Content-Length"] { outgoing.headers.append(("content-length", length)) }
      outgoing.stream = StreamedBody { try await body.next() }
    }
    return outgoing
  }

  /// The fields that are the connection's, in lower case. Those that a `Connection` field names are, too.
  private static func connectionNames(of fields: HTTPFields) -> Set<String> {
    HTTPFields.connectionNames.union(fields.elements(of: "Connection").map { $0.lowercased() })
  }

  // MARK: And back

  func answer(_ response: IncomingResponse) -> HTTPResponse {
    let received = HTTPFields(
      response.headers.map { HTTPFields.Field(name: $0.name, value: $0.value) })
    let type = received["Content-Type"]?.split(separator: ";").first.map { $0.lowercased() } ?? ""
    let isPage =
      type.filter { $0 != " " } == "text/html" && !received.contains("Content-Encoding")
      && !received.contains("Location")
    return answer(response.status, received) { writer in
      guard isPage else {
        for try await piece in response.body { try await writer.write(piece) }
        return
      }
      var links = PageLinks { location($0) }
      for try await piece in response.body {
        let page = links.take(piece)
        if !page.isEmpty { try await writer.write(page) }
      }
      let rest = links.finish()
      if !rest.isEmpty { try await writer.write(rest) }
    }
  }

  func answer(
    _ status: Int, _ received: HTTPFields, body: @escaping @Sendable (ResponseWriter) async throws -> Void
  ) -> HTTPResponse {
    let connectionNames = Self.connectionNames(of: received)
    var fields = HTTPFields()
    for field in received.fields {
      let name = field.name.lowercased()
      if connectionNames.contains(name) || name == "date" { continue }
      fields.append(field.name, name == "location" ? location(field.value) : field.value)
    }
    return HTTPResponse(status: status, fields: fields, body: .stream(body))
  }

  /// Where a link or a redirection of the pod to itself leads to for a client of this server.
  func location(_ text: String) -> String {
    var origins = ["http://\(host):\(address.port)", "https://\(host):\(address.port)"]
    if address.port == 80 { origins.append("http://\(host)") }
    if address.port == 443 { origins.append("https://\(host)") }
    // A pod may take the name that its client has for this server for its own.
    if let own = request.fields["Host"], !own.isEmpty {
      origins += ["http://\(own)", "https://\(own)"]
    }
    var path = text
    for origin in origins where text.hasPrefix(origin) {
      let rest = text.dropFirst(origin.count)
      if rest.isEmpty || rest.hasPrefix("/") { path = rest.isEmpty ? "/" : String(rest) }
    }
    let isOwn = path.hasPrefix("/") && !path.hasPrefix("//") && !path.hasPrefix(prefix + "/")
    return isOwn ? prefix + path : path
  }
}
