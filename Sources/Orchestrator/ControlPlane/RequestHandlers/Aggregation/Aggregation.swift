import HTTP1Client
import HTTPServer
import HostEnvironment
import KubeAPI
import KubeDiscovery
import KubeKinds
import NIOHTTP1
import Primitives
import Synchronization

/// Leads requests for the groups of other servers to them.
///
/// An APIService that names a Service says who answers for one version of a group. Such a request is judged here as any
/// other; then it goes on with headers that say whose it is. The other server believes them because this one shows a
/// certificate of an authority made for nothing else, which it finds in the ConfigMap
/// `kube-system/extension-apiserver-authentication`. Source: Kubernetes, "Configure the Aggregation Layer".
package final class Aggregation: Sendable {
  enum Limits {
    /// From the request to the head of the answer.
    static let answer: Duration = .seconds(60)
    /// The same for a discovery document. Clients read those of all groups, so one that hangs delays every command.
    static let discovery: Duration = .seconds(5)
  }

  package static let prefix = "/registry/\(APIServiceView.group)/apiservices/"

  /// The versions that other servers serve, as they were when an APIService changed last.
  private struct Known {
    var version = Revision.zero
    var extensions: [GroupVersion: ExtensionAddress] = [:]
    /// Why, for those whose condition `Available` isn't true.
    var outages: [GroupVersion: String] = [:]
    var registered: [RegisteredVersion] = []
  }

  private let cache: WatchCache
  package let connections: ExtensionConnections
  package let metrics: AvailabilityMetrics = AvailabilityMetrics()
  private let known = Mutex(Known())
  /// The resources that each server listed at its last successful check.
  private let listed: Mutex<[GroupVersion: [Value]]> = Mutex([:])

  /// The other servers' OpenAPI documents, and until when they count.
  struct Published {
    var groupVersions: Set<GroupVersion>
    var openAPI: ForeignOpenAPI
    var expiry: MonotonicTime
  }
  let published = Mutex<Published?>(nil)
  private let change: WatchCache.LastChange

  package init(cache: WatchCache, connections: ExtensionConnections) {
    self.cache = cache
    self.connections = connections
    change = cache.followChanges(below: Self.prefix)
  }

  /// Who serves what this server doesn't.
  package var extensions: [GroupVersion: ExtensionAddress] { current.extensions }

  /// The other servers' part of discovery. An unavailable server has no resources.
  package var registered: [RegisteredVersion] {
    let known: Known = current
    let listed: [GroupVersion: [Value]] = listed.withLock { $0 }
    return known.registered.map { version in
      var version: RegisteredVersion = version
      if known.outages[version.groupVersion] == nil { version.resources = listed[version.groupVersion] }
      return version
    }
  }

  /// - Parameter resources: nil if the server's discovery document can't be read.
  package func note(_ resources: [Value]?, of version: GroupVersion) {
    let served: [GroupVersion: ExtensionAddress] = extensions
    listed.withLock { listed in
      listed[version] = resources
      listed = listed.filter { served[$0.key] != nil }
    }
  }

  private var current: Known {
    let version = change.revision
    return known.withLock { known in
      if known.version == version { return known }
      known = Known(version: version)
      for object in cache.list(prefix: Self.prefix, namespace: nil).objects {
        let view = APIServiceView(object.value)
        if view.isLocal { continue }
        known.extensions[view.groupVersion] = ExtensionAddress(view.object["spec"])
        known.registered.append(RegisteredVersion(spec: view.object["spec"]))
        if view.isAvailable { continue }
        let reason = view.condition("Available")?["reason"].string ?? "not checked yet"
        known.outages[view.groupVersion] = "APIService \(view.name): \(reason)"
      }
      return known
    }
  }

  // MARK: Requests

  /// - Returns: nil for what this server answers itself.
  /// - Throws: 503 where the other server isn't available, or can't be reached.
  func answer(
    _ request: HTTPRequest, of user: UserInfo
  ) async throws(StatusError) -> HTTPResponse? {
    let known = current
    var segments = request.target.segments[...]
    // Each server has the document of its own group.
    if segments.starts(with: ["openapi", "v3"]) { segments = segments.dropFirst(2) }
    guard !known.extensions.isEmpty, segments.count >= 3, segments.first == "apis" else { return nil }
    let version = GroupVersion(group: segments[segments.startIndex + 1], version: segments[segments.startIndex + 2])
    guard let address = known.extensions[version] else { return nil }
    if let outage = known.outages[version] { throw .serviceUnavailable("service unavailable: \(outage)") }
    do {
      if request.fields.contains("Upgrade") {
        return try await connections.upgrade(Self.upgrade(request, of: user), to: address, timeout: Limits.answer)
          .response
      }
      let response = try await connections.send(
        Self.forwarded(request, of: user), to: address, timeout: Self.timeout(of: request.target),
        isRepeatable: ["GET", "HEAD"].contains(request.method))
      // A client would follow the redirect with its credentials, to wherever the other server likes.
      if (300..<400).contains(response.status), response.headers.contains(where: { $0.name.lowercased() == "location" })
      {
        return .text(502, "the aggregated API server answered with a redirect, which is not passed on")
      }
      return Self.answer(response)
    } catch {
      throw .serviceUnavailable("error trying to reach service: \(error)")
    }
  }

  /// How long the other server may take to begin its response.
  static func timeout(of target: RequestTarget) -> Duration {
    target.segments.count == 3 ? Limits.discovery : Limits.answer
  }

  /// What a connection says of itself, and who a request is from, which is told in another way.
  private static let ownFields = HTTPFields.connectionNames.union(["authorization", "host"])

  static func forwarded(_ request: HTTPRequest, of user: UserInfo) -> OutgoingRequest {
    let path = "/" + request.target.segments.map(PercentEncoding.encode).joined(separator: "/")
    let query: String = PercentEncoding.encodeForbidden(in: request.target.rawQuery)
    var headers = request.fields.fields.map { (name: $0.name.lowercased(), value: $0.value) }
    headers.removeAll {
      ownFields.contains($0.name) || $0.name.hasPrefix("x-remote-")
        || $0.name.hasPrefix("impersonate-")
        || ["x-forwarded-proto", "x-forwarded-uri", "x-forwarded-host"].contains($0.name)
    }
    headers += [("x-forwarded-proto", "https"), ("x-forwarded-uri", path)]
    if let host: String = request.fields["Host"] { headers.append(("x-forwarded-host", host)) }
    // The other server's audit log names the client's address, and the same request as this one's.
    let peer: String = request.connection.peerAddress
    if let colon = peer.lastIndex(of: ":") {
      let earlier: [String] = request.fields.values(of: "X-Forwarded-For")
      headers.removeAll { $0.name == "x-forwarded-for" }
      headers.append(("x-forwarded-for", (earlier + [String(peer[..<colon])]).joined(separator: ", ")))
    }
    if let audit = RequestAudit.current {
      headers.removeAll { $0.name == "audit-id" }
      headers.append(("audit-id", audit.identifier))
    }
    headers.append(("x-remote-user", user.name))
    if !user.uid.isEmpty { headers.append(("x-remote-uid", user.uid)) }
    headers += user.groups.map { ("x-remote-group", $0) }
    for (key, values) in user.extra.sorted(by: { $0.key < $1.key }) {
      headers += values.map { ("x-remote-extra-\(PercentEncoding.encode(key))", $0) }
    }
    return OutgoingRequest(
      method: request.method, target: query.isEmpty ? path : "\(path)?\(query)", headers: headers,
      body: request.body)
  }

  /// A request to leave HTTP, exec for instance: what comes then is between the client and the other server.
  private static func upgrade(_ request: HTTPRequest, of user: UserInfo) -> HTTPRequestHead {
    let outgoing = forwarded(request, of: user)
    var head = HTTPRequestHead(
      version: .http1_1, method: HTTPMethod(rawValue: outgoing.method), uri: outgoing.target)
    for (name, value) in outgoing.headers { head.headers.add(name: name, value: value) }
    if request.method != "GET" { head.headers.add(name: "content-length", value: "0") }
    head.headers.add(name: "connection", value: "Upgrade")
    for value in request.fields.values(of: "Upgrade") { head.headers.add(name: "upgrade", value: value) }
    return head
  }

  private static func answer(_ response: IncomingResponse) -> HTTPResponse {
    let fields = response.headers.filter { !ownFields.contains($0.name.lowercased()) }
    return HTTPResponse(
      status: response.status,
      fields: HTTPFields(fields.map { HTTPFields.Field(name: $0.name, value: $0.value) }),
      body: .stream { writer in
        for try await piece in response.body { try await writer.write(piece) }
      })
  }
}
