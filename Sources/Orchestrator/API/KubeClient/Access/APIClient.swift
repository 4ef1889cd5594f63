import HTTP1Client
import HostEnvironment
import KubeAPI
import Logging
import NIOCore
import Primitives
import Synchronization

/// Talks to an API server: objects in, objects out, errors as `StatusError`.
///
/// Objects come without `metadata.managedFields`, which no component reads. Names are passed unescaped. A name that no
/// path can hold (see ``URLPath``) fails with 400 before anything is sent.
///
/// Requests that the server may have processed before the connection broke are not repeated here, for only
/// the caller knows whether twice does harm; reads are, once. Of several servers it asks one until that fails.
public final class APIClient: Sendable {
  /// How a patch's bytes are to be understood.
  public enum PatchKind: String, Sendable {
    case json = "application/json-patch+json"
    case merge = "application/merge-patch+json"
    case strategicMerge = "application/strategic-merge-patch+json"
  }

  /// What the server is to answer a write with.
  public enum Answer: String, Sendable {
    case object = "application/json"
    /// Its kind and metadata.
    case metadata = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1"
    case metadataList = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"
  }

  /// Bounds of what the client takes in.
  public enum Limits {
    /// A list's answer; 10,000 pods of 8 KiB.
    public static let responseBytes = 256 << 20
    /// Objects of one answer where a list is longer; of the largest ones, 150 MB.
    public static let pageObjects = 100
    /// One line of a watch, or one item of an informer's list: an object with all its managed fields.
    public static let watchLineBytes = 8 << 20
    /// How often a server may say that it is too busy before that is the answer.
    public static let busyAttempts = 10
    static let versionBytes: Int = 64 << 10
  }

  public let servedVersion: ServedVersion

  private let servers: ServerPool
  private let userAgent: String
  private let responseBytes: Int
  private let subtrees = SubtreeCache()

  /// - Parameters:
  ///   - userAgent: names the component to the server, in `User-Agent`.
  ///   - responseBytes: the longest answer that is taken.
  /// - Throws: if the configuration's certificates or keys can't be used.
  public convenience init(
    _ configuration: Kubeconfig, userAgent: String, responseBytes: Int = Limits.responseBytes,
    servedVersion: ServedVersion = ServedVersion()
  ) throws {
    self.init(
      try ServerPool(configuration), userAgent: userAgent, responseBytes: responseBytes, servedVersion: servedVersion)
    for warning in configuration.warnings {
      Logger(label: "kubeconfig").warning(
        "{warning}", metadata: ["msg": "check the kubeconfig", "warning": "\(warning)"])
    }
  }

  package typealias Connect = @Sendable (HTTPConnectionPool.Settings) throws -> any HTTPTransport

  /// A client on another network than the machine's.
  package convenience init(
    servers: [Kubeconfig.Server], token: String, userAgent: String, connect: @escaping Connect
  ) throws {
    self.init(try ServerPool(Kubeconfig(servers: servers, token: token), connect: connect), userAgent: userAgent)
  }

  private init(
    _ servers: ServerPool, userAgent: String, responseBytes: Int = Limits.responseBytes,
    servedVersion: ServedVersion = ServedVersion()
  ) {
    self.servedVersion = servedVersion
    self.servers = servers
    self.userAgent = userAgent
    self.responseBytes = responseBytes
  }

  /// Goes on with other servers or credentials; requests under way end as they began. Watches follow to other servers.
  ///
  /// - Throws: as `init`; then nothing changes.
  public func replaceConfiguration(by configuration: Kubeconfig) throws {
    try servers.replace(by: configuration)
  }

  /// The client certificate in use; nil if there is none.
  public var certificatePEM: [UInt8]? { servers.certificatePEM }

  /// Closes all connections to the server in use: behind one address there may be others than the one that hangs.
  public func reconnect() { servers.cut() }

  /// Goes back to the first server, if another is in use and the first is ready again. Watches follow.
  public func returnToFirstServer() async { await servers.returnToFirst() }

  // MARK: Reading

  /// - Parameter resourceVersion: the object need be no newer than this: the server answers from its memory. Nil for
  ///   the newest, for which it asks its store.
  public func get(
    _ type: ResourceType, namespace: String? = nil, name: String, subresource: String? = nil,
    resourceVersion: String? = nil
  ) async throws -> Value {
    let query: [(String, String)] = resourceVersion.map { [("resourceVersion", $0)] } ?? []
    return try await call("GET", type.url(namespace: namespace, name: name, subresource: subresource).target(query))
  }

  /// A list object; `metadata.resourceVersion` is where a watch goes on from.
  public func list(
    _ type: ResourceType, namespace: String? = nil, labelSelector: String = "",
    fieldSelector: String = "", resourceVersion: String? = nil
  ) async throws -> Value {
    let query = Self.selectors(labelSelector, fieldSelector)
    let path: URLPath = type.url(namespace: namespace)
    do {
      let version = resourceVersion.map { [("resourceVersion", $0)] } ?? []
      return Self.withKinds(try await call("GET", path.target(query + version), objects: .list), type)
    } catch let error as HTTPClientError where error.code == .tooLarge {
      return Self.withKinds(try await pages(path, query), type)
    }
  }

  /// kube-apiserver names a built-in kind only once for the whole list. Events and owner references need it in each item.
  private static func withKinds(_ list: Value, _ type: ResourceType) -> Value {
    let items: [Value] = list["items"].elements
    guard let first: Value = items.first, !first.has("kind") else { return list }
    var list: Value = list
    list["items"] = .array(items.map { withKind($0, type) })
    return list
  }

  private static func withKind(_ item: Value, _ type: ResourceType) -> Value {
    if item.has("kind") { return item }
    var item: Value = item
    item["kind"] = Value(type.kind.kind)
    item["apiVersion"] = Value(type.kind.apiVersion)
    return item
  }

  /// An object as the store has it now; nil where there is none.
  public func find(_ type: ResourceType, namespace: String? = nil, name: String) async throws -> Value? {
    do { return try await get(type, namespace: namespace, name: name) } catch let error as StatusError
      where error.code == 404
    {
      return nil
    }
  }

  /// The metadata of the objects that the store has now, as far as they are wanted.
  public func listMetadata(
    _ type: ResourceType, namespace: String? = nil, labelSelector: String = "",
    where isWanted: (AnyObjectView) -> Bool = { _ in true }
  ) async throws -> [AnyObjectView] {
    var found: [AnyObjectView] = []
    _ = try await list(
      type, namespace: namespace, labelSelector: labelSelector, fieldSelector: "", answer: .metadataList
    ) { if isWanted(AnyObjectView($0)) { found.append(AnyObjectView($0)) } }
    return found
  }

  /// One page of all objects' metadata. If the token's revision has been compacted, the page is empty, and its token
  /// continues at the newest revision.
  package func metadataPage(_ type: ResourceType, limit: Int, after token: String = "") async throws -> Value {
    let query: [(String, String)] = [("limit", "\(limit)")] + (token.isEmpty ? [] : [("continue", token)])
    let target: String = try type.url(namespace: nil).target(query)
    let response: IncomingResponse = try await send("GET", target, accept: .metadataList, isRepeatable: true)
    guard [200, 410].contains(response.status) else { throw try await Self.error(of: response) }
    let body: [UInt8] = try await response.body.collect(limit: responseBytes)
    let page: Value = try body.withUnsafeBytes { try Value(json: $0, withoutManagers: .list, cache: nil) }
    if response.status == 410, page["metadata"]["continue"].isEmpty { throw StatusError(status: page, code: 410) }
    return page
  }

  /// Asks Martlet for metadata as it is stored, without a conversion webhook. Other servers ignore the parameter.
  package static let unconvertedParameter: String = "martlet.io-unconverted"

  /// The metadata of the objects that name an owner. No conversion may change owner references, so none is awaited.
  package func listDependents(of uid: String, _ type: ResourceType, namespace: String?) async throws -> [AnyObjectView]
  {
    var found: [AnyObjectView] = []
    let target: String = try type.url(namespace: namespace).target([(Self.unconvertedParameter, "1")])
    _ = try await list(type, at: target, .metadataList) {
      if AnyObjectView($0).ownerReferences.contains(where: { $0.uid == uid }) { found.append(AnyObjectView($0)) }
    }
    return found
  }

  /// Hands out the items of a list while it arrives, so that it may be of any length.
  ///
  /// - Returns: the list without its items.
  func list(
    _ type: ResourceType, namespace: String?, labelSelector: String, fieldSelector: String, answer: Answer = .object,
    item: (Value) -> Void
  ) async throws -> Value {
    let target: String = try type.url(namespace: namespace).target(Self.selectors(labelSelector, fieldSelector))
    return try await list(type, at: target, answer, item: item)
  }

  private func list(_ type: ResourceType, at target: String, _ answer: Answer, item: (Value) -> Void) async throws
    -> Value
  {
    let response = try await send("GET", target, accept: answer, isRepeatable: true)
    guard response.status == 200 else { throw try await Self.error(of: response) }
    var reader = ListReader(cache: cache(for: type))
    for try await piece in response.body {
      try reader.read(piece) { item(Self.withKind($0, type)) }
      guard reader.heldBytes <= Limits.watchLineBytes else {
        throw HTTPClientError(.tooLarge, "an item of the list is too long")
      }
    }
    return try reader.finish()
  }

  /// A list that is too large for one answer.
  private func pages(_ path: URLPath, _ query: [(String, String)]) async throws -> Value {
    var whole: Value = .null
    var items: [Value] = []
    var next = ""
    repeat {
      let place = [("limit", "\(Limits.pageObjects)")] + (next.isEmpty ? [] : [("continue", next)])
      let page = try await call("GET", path.target(query + place), objects: .list)
      items += page["items"].elements
      next = page["metadata"]["continue"].string ?? ""
      if whole.isNull { whole = page }
    } while !next.isEmpty
    whole["items"] = .array(items)
    whole["metadata"].remove("continue")
    whole["metadata"].remove("remainingItemCount")
    return whole
  }

  /// Changes after `resourceVersion`, with bookmarks. The stream ends when the server ends it.
  public func watch(
    _ type: ResourceType, namespace: String? = nil, labelSelector: String = "",
    fieldSelector: String = "", resourceVersion: String, timeoutSeconds: Int
  ) async throws -> WatchStream {
    let query = [
      ("watch", "true"), ("allowWatchBookmarks", "true"), ("resourceVersion", resourceVersion),
      ("timeoutSeconds", "\(timeoutSeconds)"),
    ]
    let response = try await send(
      "GET", type.url(namespace: namespace).target(query + Self.selectors(labelSelector, fieldSelector)),
      isRepeatable: true)
    guard response.status == 200 else { throw try await Self.error(of: response) }
    return WatchStream(response.body, cache: cache(for: type))
  }

  /// The JSON of a path that names no resource.
  public func get(_ path: String) async throws -> Value { try await call("GET", path) }

  /// The body of any path, as text: `/readyz`, `/version`.
  public func text(_ path: String) async throws -> (status: Int, text: String) {
    let response = try await send("GET", path, isRepeatable: true)
    let body = try await response.body.collect(limit: responseBytes)
    return (response.status, String(decoding: body, as: UTF8.self))
  }

  /// - Returns: the answer of a server that is starting or refuses the credentials, as it would any request.
  func readServedVersion() async throws -> IncomingResponse? {
    let response: IncomingResponse = try await send("GET", "/version", isRepeatable: true)
    // A server that hides its version must not stop the component.
    guard [200, 403, 404].contains(response.status) else { return response }
    let body: [UInt8] = try await response.body.collect(limit: Limits.versionBytes)
    servedVersion.take((try? Value(json: body)) ?? .null)
    return nil
  }

  // MARK: Writing

  /// A POST without a body to a path that names no resource.
  public func post(_ path: String) async throws -> Value { try await call("POST", path) }

  /// - Parameter answer: what is to come back of it: whoever only wants the name spares both sides the rest.
  @discardableResult
  public func create(
    _ type: ResourceType, namespace: String? = nil, _ object: Value, name: String? = nil,
    subresource: String? = nil, answer: Answer = .object
  ) async throws -> Value {
    // Subresources and reviews store no new object.
    if name == nil, !object["metadata"].isEmpty { Recheck.request() }
    let path: String = try type.url(namespace: namespace, name: name, subresource: subresource).target()
    return try await call("POST", path, body: object.json, accept: answer, cache: cache(for: type))
  }

  /// Replaces an object. With a `resourceVersion` in it, only if it hasn't changed since.
  @discardableResult
  public func update(
    _ type: ResourceType, _ object: Value, subresource: String? = nil
  ) async throws -> Value {
    let key = ObjectKey(object)
    return try await call(
      "PUT", type.url(namespace: key.namespace, name: key.name, subresource: subresource).target(), body: object.json)
  }

  @discardableResult
  public func patch(
    _ type: ResourceType, namespace: String? = nil, name: String, _ kind: PatchKind, _ patch: Value,
    subresource: String? = nil
  ) async throws -> Value {
    try await call(
      "PATCH", type.url(namespace: namespace, name: name, subresource: subresource).target(),
      body: patch.json, contentType: kind.rawValue, cache: cache(for: type))
  }

  /// Sends the migrator's empty patch, on which the server stores an object again if its stored form is outdated.
  package func rewrite(_ type: ResourceType, _ key: ObjectKey) async throws {
    let path: URLPath = type.url(namespace: key.namespace, name: key.name)
    _ = try await call(
      "PATCH", path.target([("fieldManager", MigrationView.manager)]), body: Array("{}".utf8),
      contentType: PatchKind.merge.rawValue, accept: .metadata)
  }

  /// Server-side apply: makes the object, or gives it these fields, whoever else has set them.
  @discardableResult
  public func apply(
    _ type: ResourceType, namespace: String? = nil, name: String, _ object: Value, manager: String
  ) async throws -> Value {
    let query: [(String, String)] = [("fieldManager", manager), ("force", "true")]
    return try await call(
      "PATCH", type.url(namespace: namespace, name: name).target(query), body: object.json,
      contentType: "application/apply-patch+yaml")
  }

  /// Deletes an object, or marks it for deletion.
  ///
  /// - Parameters:
  ///   - uid: deletes only the object with this uid.
  ///   - graceSeconds: how long it may take to end; nil for its own choice.
  @discardableResult
  public func delete(
    _ type: ResourceType, namespace: String? = nil, name: String, uid: String? = nil,
    resourceVersion: String? = nil, graceSeconds: Int? = nil, propagation: String? = nil
  ) async throws -> Value {
    var options: Value = ["kind": "DeleteOptions", "apiVersion": "v1"]
    if let graceSeconds { options.set("gracePeriodSeconds", to: Value(graceSeconds)) }
    if let propagation { options.set("propagationPolicy", to: Value(propagation)) }
    var preconditions: Value = [:]
    if let uid { preconditions.set("uid", to: Value(uid)) }
    if let resourceVersion { preconditions.set("resourceVersion", to: Value(resourceVersion)) }
    if !preconditions.isEmpty { options.set("preconditions", to: preconditions) }
    let path: URLPath = type.url(namespace: namespace, name: name)
    // Earlier releases stored names in which a combining mark hid a `/` or `%`. Such an object must not keep its
    // namespace from ending, and the uid protects every other object.
    let mayBeStored: Bool = uid?.isEmpty == false && !name.utf8.allSatisfy { $0 < 0x80 }
    return try await call("DELETE", mayBeStored ? path.text : path.target(), body: options.json)
  }

  /// Deletes an object in the version that the caller has judged. One that is gone already is no error.
  ///
  /// - Throws: 409 where the object has changed, or another has its name.
  public func delete(_ type: ResourceType, unchanged object: Value, propagation: String? = nil) async throws {
    let view = AnyObjectView(object)
    do {
      try await delete(
        type, namespace: type.isNamespaced ? view.namespace : nil, name: view.name, uid: view.uid,
        resourceVersion: view.resourceVersion, propagation: propagation)
    } catch let error as StatusError where error.code == 404 {}
  }

  // MARK: The wire

  /// For the kinds of which there are thousands that look alike.
  private func cache(for type: ResourceType) -> SubtreeCache? { type == .pods || type == .nodes ? subtrees : nil }

  private func call(
    _ method: String, _ target: String, body: [UInt8] = [],
    contentType: String = "application/json", accept: Answer = .object,
    objects place: Value.ObjectPlace = .whole, cache: SubtreeCache? = nil
  ) async throws -> Value {
    let response = try await send(
      method, target, body: body, contentType: contentType, accept: accept, isRepeatable: method == "GET")
    guard (200..<300).contains(response.status) else { throw try await Self.error(of: response) }
    let answer = try await response.body.collect(limit: responseBytes)
    return try answer.withUnsafeBytes { try Value(json: $0, withoutManagers: place, cache: cache) }
  }

  private func send(
    _ method: String, _ target: String, body: [UInt8] = [],
    contentType: String = "application/json", accept: Answer = .object, isRepeatable: Bool
  ) async throws -> IncomingResponse {
    if servedVersion.isAwaited.load(ordering: .acquiring), target != "/version",
      let failure: IncomingResponse = try await readServedVersion()
    {
      return failure
    }
    var headers: [(name: String, value: String)] = [("accept", accept.rawValue), ("user-agent", userAgent)]
    if !body.isEmpty { headers.append(("content-type", contentType)) }
    if method != "GET", let term = LeaseMemory.current?.term.withLock({ $0 }) {
      headers.append((LeaderTerm.header, term.description))
    }
    let request = OutgoingRequest(method: method, target: target, headers: headers, body: body)
    for _ in 0..<Limits.busyAttempts {
      let response = try await servers.send(request, isRepeatable: isRepeatable)
      // Not let in, so nothing was done. Other refusals of this code come as a Status, with their own reasons.
      guard response.status == 429, let pause = response.header("retry-after").flatMap({ Int($0) }),
        response.header("content-type")?.hasPrefix("text/plain") == true
      else { return response }
      _ = try await response.body.collect(limit: responseBytes)
      try await Task.pause(for: .seconds(pause))
    }
    return try await servers.send(request, isRepeatable: isRepeatable)
  }

  private static func error(of response: IncomingResponse) async throws -> StatusError {
    let body = try await response.body.collect(limit: 1 << 20)
    if let status = try? Value(json: body), status["kind"].string == "Status" {
      return StatusError(status: status, code: response.status)
    }
    return StatusError(
      code: response.status, reason: .unknown,
      message:
        "the server answered \(response.status): \(String(decoding: body.prefix(200), as: UTF8.self))"
    )
  }

  private static func selectors(_ labels: String, _ fields: String) -> [(String, String)] {
    [("labelSelector", labels), ("fieldSelector", fields)].filter { !$0.1.isEmpty }
  }
}
