import APICensus
import Foundation
import HTTP1Client
import HTTPServer
import HostEnvironment
import KubeAPI
import KubeClient
import KubeSchema
import KubeYAML
import Primitives
import Reachability
import RequestHandlers

/// Endpoints that the web page needs and Kubernetes' API lacks. Each requires permission to read all the data that its
/// response is built from.
///
/// | below `/ui/` | answers | needs |
/// |---|---|---|
/// | `links` (POST) | the secret of a one-time link with the caller's rights | a certificate or a token |
/// | `session` | who the caller is | |
/// | `documents` (POST) | the YAML documents of the body as JSON: the page has no parser | |
/// | `machine` (POST) | takes a `MachineRecord`, and answers the `MachinePlan` | to be that node, or `post` on the path |
/// | `data/status?namespace=` | the `Verdict` | `list` on pods; each further part its own |
/// | `data/cause?namespace=&name=` | why a pod has trouble | `get` on the pod; `list` on events for details |
/// | `data/store` | the store's members | `get` on `/metrics` |
/// | `data/pods?namespace=` | pods counted by state, and some that have trouble | `list` on pods |
/// | `data/nodes?offset=&limit=&name=&exact=&trouble=&sort=` | nodes, sums | `list` on nodes; on pods for requests |
/// | `data/events?namespace=` | the newest events, as a list to watch from | `list` on events |
/// | `data/search?text=&namespace=` | objects whose names contain the text | `list`, for each kind |
/// | `data/explain?namespace=&name=` | the scheduler's decision for a pod | what `martlet explain` needs |
/// | `data/reach?kind=&namespace=&name=&from=` | the hops of a Service or an Ingress | `get`; each hop its own |
/// | `data/doctor?name=` | the findings of `martlet doctor` on a node | `get` on `nodes/proxy` |
/// | `data/volumes?namespace=&name=` | the sizes of local volumes | `list` on claims, or on PersistentVolumes |
/// | `data/outlook?resource=&namespace=&name=` | whether a deletion can be undone | only `delete` on the object |
/// | `data/deleted?waiting=`, `data/trash` | the archived deletions; the nodes' trashes | every verb on everything |
struct PageEndpoints: Sendable {
  enum Limits {
    static let events = 100
    static let matchesPerKind = 6
    static let documentBytes: Int = 3 << 20
    static let doctor: Duration = .seconds(35)
  }

  private static let searched = [
    "deployments.apps", "statefulsets.apps", "daemonsets.apps", "cronjobs.batch", "jobs.batch", "pods", "services",
    "ingresses.networking.k8s.io", "configmaps", "persistentvolumeclaims", "nodes", "namespaces",
  ]

  private let sessions: WebSessions
  let reader: ObjectReader
  private let authorizer: any Authorizer
  let store: StoreSurvey
  let nodes: NodeConnector
  let census: ClusterCensus
  let evidence: ClusterEvidence
  /// The state of this machine's backups, for the verdict.
  let backups: @Sendable () -> Value
  let upgrade: @Sendable () -> Value
  let archive: MachineArchive?
  let auditLog: AuditLog
  private let explainer = PlacementExplainer()

  init(
    evidence: ClusterEvidence, auditLog: AuditLog,
    sessions: WebSessions, reader: ObjectReader, authorizer: any Authorizer, store: StoreSurvey, nodes: NodeConnector,
    backups: @escaping @Sendable () -> Value, upgrade: @escaping @Sendable () -> Value, archive: MachineArchive?
  ) {
    (self.nodes, self.backups, self.upgrade) = (nodes, backups, upgrade)
    (self.sessions, self.evidence) = (sessions, evidence)
    self.authorizer = authorizer
    self.store = store
    self.reader = reader
    self.archive = archive
    self.auditLog = auditLog
    census = ClusterCensus(cache: reader.cache)
  }

  func answer(_ request: HTTPRequest, of user: UserInfo) async throws(StatusError) -> HTTPResponse {
    guard !user.isAnonymous else { throw .unauthorized }
    let path = request.target.segments.dropFirst().joined(separator: "/")
    if path == "session" { return .json(user.value) }
    if path == "machine" { return .json(try await receive(request, of: user)) }
    guard request.method == (["links", "documents"].contains(path) ? "POST" : "GET") else { throw .methodNotAllowed }
    if path == "documents" { return .json(try documents(in: request.body)) }
    if path == "links" { return .json(try await link(request, user), status: 201) }
    try await reader.waitForCache(.zero)
    let text = { (name: String) in request.target.value(of: name) ?? "" }
    let namespace = text("namespace")
    // The namespace becomes part of a store key.
    guard !namespace.utf8.contains(UInt8(ascii: "/")) else {
      throw .badRequest("\(quoted(namespace)) is not a valid namespace name")
    }
    switch path {
    case "data/store":
      if let why = await refusal(of: RequestInfo(path: "/metrics", verb: "get"), by: user) {
        throw .forbidden(GroupResource(group: "", resource: ""), name: "", why: why)
      }
      return .json(await store.members())
    case "data/pods":
      _ = try await list("pods", in: namespace, by: user)
      return .json(await census.pods(in: namespace, at: .now))
    case "data/status": return .json(try await status(in: namespace, for: user))
    case "data/cause": return .json(try await cause(of: text("name"), in: namespace, for: user))
    case "data/nodes":
      _ = try await list("nodes", by: user)
      let query = ClusterCensus.NodeQuery(
        offset: Int(text("offset")) ?? 0, limit: Int(text("limit")) ?? 0, name: text("name"),
        isExact: request.target.isTrue("exact"), isOnlyTrouble: request.target.isTrue("trouble"),
        countsPods: (try? await list("pods", by: user)) != nil, sort: text("sort"))
      return .json(await census.nodes(query))
    case "data/events": return .json(try await events(in: namespace, by: user))
    case "data/search": return .json(await search(text("text").lowercased(), in: namespace, by: user))
    case "data/explain": return .json(try await explain(text("name"), in: namespace, by: user))
    case "data/reach":
      guard let subject = Trace.Subject(rawValue: text("kind")) else {
        throw .badRequest("kind must be service or ingress")
      }
      return .json(try await trace(subject, text("name"), in: namespace, from: text("from"), by: user))
    case "data/doctor": return .json(try await doctor(on: text("name"), by: user))
    case "data/volumes": return .json(try await volumeSizes(named: text("name"), in: namespace, by: user))
    case "data/outlook":
      return .json(try await outlook(ofDeleting: text("name"), of: text("resource"), in: namespace, by: user))
    case "data/deleted": return .json(try await deletedObjects(acceptsLast: request.target.isTrue("waiting"), by: user))
    case "data/trash": return .json(try await trashedVolumes(by: user))
    default: throw .unknownPath
    }
  }

  private func documents(in text: [UInt8]) throws(StatusError) -> Value {
    do {
      let documents = try YAML.documents(in: text, maximumBytes: Limits.documentBytes)
      return ["items": .array(documents.map { ["line": Value($0.line), "object": $0.value] })]
    } catch {
      throw .badRequest(error.description)
    }
  }

  /// A link is tied to the credential that created it. So a session can't extend itself with a link, and an
  /// impersonated request can't create one.
  private func link(_ request: HTTPRequest, _ user: UserInfo) async throws(StatusError) -> Value {
    guard WebSender.current == nil, !request.fields.contains("Impersonate-User") else {
      throw StatusError(
        code: 403, reason: .forbidden, message: "creating a sign-in link requires the user's own certificate or token")
    }
    var grant: WebSessions.Grant?
    if let token = request.fields["Authorization"]?.split(separator: " ").last {
      grant = try await sessions.grant(token: String(token))
    }
    if grant?.user != user {
      guard let certificate = request.connection.clientCertificate else { throw .unauthorized }
      grant = WebSessions.Grant(user: user, limit: Timestamp(secondsSinceEpoch: request.connection.chainExpiry))
      grant?.issuers = sessions.clientCAs.current?.possibleIssuers(of: certificate) ?? []
    }
    guard let grant else { throw .unauthorized }
    let (secret, end) = try await sessions.makeLink(grant)
    return ["secret": Value(secret), "end": Value(end)]
  }

  /// Sessions can't use `nodes/proxy`: a node could answer with a page. Here its answer is parsed and written again.
  private func doctor(on name: String, by user: UserInfo) async throws(StatusError) -> Value {
    let resource = GroupResource(group: "", resource: "nodes")
    let attributes: Value = ["verb": "get", "resource": "nodes", "subresource": "proxy", "name": Value(name)]
    if let why = await refusal(of: RequestInfo(attributes: attributes), by: user) {
      throw .forbidden(resource, name: name, why: why)
    }
    guard let node = reader.node(named: name) else { throw .notFound(resource, name: name) }
    guard let address = nodes.address(of: node) else {
      throw .serviceUnavailable("node \(name) has not reported its address and port")
    }
    let bytes: [UInt8]?
    do {
      bytes = try await within(Limits.doctor) { try await nodes.document("/doctor", from: address) } ?? nil
    } catch {
      throw .serviceUnavailable("cannot reach node \(name): \(error). Run 'martlet doctor' on its machine")
    }
    guard let findings = bytes.flatMap({ try? Value(json: $0) })?["findings"].elements, !findings.isEmpty else {
      throw .serviceUnavailable("node \(name) sent no findings: it may run an older release, or a kubelet")
    }
    return ["findings": .array(findings)]
  }

  func refusal(of request: RequestInfo, by user: UserInfo) async -> String? {
    await authorizer.finalRefusal(of: request, by: user)
  }

  // MARK: From the cache

  /// - Parameters:
  ///   - name: `PLURAL.GROUP`.
  ///   - namespace: empty for all.
  /// - Throws: 403 for a user who may not list them.
  func list(
    _ name: String, in namespace: String = "", by user: UserInfo
  ) async throws(StatusError) -> (objects: ArraySlice<StoredObject>, revision: Revision, resource: ResourceDefinition) {
    let named: GroupResource = GroupResource(qualified: name)
    guard let resource = reader.scheme().resource(named) else { throw .unknownPath }
    let scope = resource.isNamespaced ? namespace : ""
    let attributes: Value = [
      "verb": "list", "group": Value(named.group), "resource": Value(named.resource), "namespace": Value(scope),
    ]
    if let why = await refusal(of: RequestInfo(attributes: attributes), by: user) {
      throw .forbidden(named, name: "", why: why)
    }
    let (objects, revision) = reader.cache.list(
      prefix: resource.storageKeyPrefix(), namespace: scope.isEmpty ? nil : scope)
    return (objects, revision, resource)
  }

  /// The API lists by name, so a page of it would not have the newest.
  private func events(in namespace: String, by user: UserInfo) async throws(StatusError) -> Value {
    let (objects, revision, resource) = try await list("events", in: namespace, by: user)
    let newest = objects.sorted { $0.revision > $1.revision }.prefix(Limits.events)
    return [
      "metadata": ["resourceVersion": Value(String(revision.rawValue))],
      "items": .array(newest.map { resource.storage.served($0.value) }),
    ]
  }

  /// Looks in all namespaces, or in the given one for a user who may not.
  private func search(_ text: String, in namespace: String, by user: UserInfo) async -> Value {
    var found: [Value] = []
    for name in Self.searched {
      var allowed = try? await list(name, by: user)
      if allowed == nil { allowed = try? await list(name, in: namespace, by: user) }
      guard let list = allowed else { continue }
      var left = Limits.matchesPerKind
      for object in list.objects where left > 0 && object.name.hasPart(text) {
        left -= 1
        found.append([
          "kind": Value(list.resource.kind.kind), "apiVersion": Value(list.resource.kind.apiVersion),
          "namespace": Value(object.namespace), "name": Value(object.name),
        ])
      }
    }
    return ["items": .array(found)]
  }

  private func trace(
    _ subject: Trace.Subject, _ name: String, in namespace: String, from client: String, by user: UserInfo
  ) async throws(StatusError) -> Value {
    do {
      let now = Timestamp(secondsSinceEpoch: WallClock.now.seconds)
      return try await Trace.follow(subject, name, in: namespace, from: client, now: now) {
        try await objects(for: $0, by: user)
      }.value
    } catch {
      throw error as? StatusError ?? .internalError("\(error)")
    }
  }

  /// What the API would answer the user; nil for 403.
  private func objects(for read: ObjectRead, by user: UserInfo) async throws -> [Value]? {
    let (group, plural) = (read.resource.group, read.resource.rawValue)
    guard let name = read.name else {
      guard let all = try? await list("\(plural).\(group)", in: read.namespace, by: user) else { return nil }
      let selector = try LabelSelector(read.labelSelector)
      var values: [Value] = []
      await all.objects.filter { selector.matches($0.labels) }.prefix(read.limit + 1).parse { values.append($0) }
      return values
    }
    let attributes: Value = [
      "verb": "get", "group": Value(group), "resource": Value(plural), "name": Value(name),
      "namespace": Value(read.resource == .namespaces ? name : read.namespace),
    ]
    guard await refusal(of: RequestInfo(attributes: attributes), by: user) == nil else { return nil }
    return try await reader.find(group, plural, read.namespace, name).map { [$0] } ?? []
  }

  private func explain(_ name: String, in namespace: String, by user: UserInfo) async throws(StatusError) -> Value {
    let pods = try await list("pods", by: user).objects
    guard let pod = pods.first(where: { $0.name == name && $0.namespace == namespace }) else {
      throw .notFound(GroupResource(group: "", resource: "pods"), name: name)
    }
    return try await explainer.explain(
      pod,
      PlacementExplainer.Objects(
        nodes: try list("nodes", by: user).objects, pods: pods, namespaces: try list("namespaces", by: user).objects,
        budgets: try list("poddisruptionbudgets.policy", by: user).objects,
        claims: try list("persistentvolumeclaims", in: namespace, by: user).objects,
        volumes: try list("persistentvolumes", by: user).objects,
        classes: try list("storageclasses.storage.k8s.io", by: user).objects,
        version: reader.scheme().version, list: { try await self.list($0, by: user).objects }))
  }
}
