import HTTPServer
import KubeAPI
import KubeClient
import KubeDiscovery
import KubeSchema
import Linux
import RequestHandlers
import Synchronization

/// What the server tells about itself: version, discovery, OpenAPI.
///
/// Documents are made when first asked for and kept as bytes with the hash of their content, which
/// clients use as ETag and as part of the address.
final class APIDocuments: Sendable {
  private struct Document: Sendable {
    var bytes: [UInt8]
    var hash: String

    init(_ bytes: [UInt8]) {
      self.bytes = bytes
      hash = ContentHash.hex(bytes)
    }
  }

  private let scheme: @Sendable () -> Scheme
  private let serverAddress: String
  private let tokens: ServiceAccountTokens
  /// What other servers serve.
  private let others: @Sendable () -> [RegisteredVersion]
  /// The aggregated form of discovery by name, with what each document was made of.
  private let discoveries: Mutex<[String: (revision: Int64, others: [RegisteredVersion], document: Document)]> =
    Mutex([:])
  /// Those of one scheme; another one has others.
  private let documents = Mutex((revision: Int64(0), foreign: "", byName: [String: Document]()))

  /// - Parameter serverAddress: host and port, told by legacy discovery.
  init(
    scheme: @escaping @Sendable () -> Scheme, serverAddress: String, tokens: ServiceAccountTokens,
    others: @escaping @Sendable () -> [RegisteredVersion] = { [] }
  ) {
    self.scheme = scheme
    self.serverAddress = serverAddress
    self.tokens = tokens
    self.others = others
  }

  var version: HTTPResponse {
    #if arch(arm64)
      let platform: Value = "linux/arm64"
    #else
      let platform: Value = "linux/amd64"
    #endif
    let build = BuildStamp.current
    // Unlike Kubernetes, also where it is emulated: Helm charts choose their manifests by `gitVersion`.
    let served: KubernetesVersion = scheme().version
    let minor: Value = Value(String(served.minor))
    return .json([
      "major": "1", "minor": minor, "emulationMajor": "1", "emulationMinor": minor, "minCompatibilityMajor": "1",
      "minCompatibilityMinor": Value(String(served.minor - 1)), "gitVersion": Value(served.gitVersion),
      "gitCommit": Value(build.commit),
      "gitTreeState": Value(build.treeState), "buildDate": Value(build.date), "goVersion": "swift6.3",
      "compiler": "swiftc", "platform": platform,
    ])
  }

  /// Whether a request is for one of the documents that other servers have a part in.
  static func isOpenAPI(_ target: RequestTarget) -> Bool { target.segments.first == "openapi" }

  /// - Parameter foreign: what others publish; asked only of OpenAPI documents.
  /// - Returns: nil for paths that none of the documents has.
  func answer(
    _ request: HTTPRequest, foreign: ForeignOpenAPI? = nil
  ) throws(StatusError) -> HTTPResponse? {
    let segments = request.target.segments
    let scheme = scheme()
    documents.withLock { documents in
      let hash = foreign?.hash ?? documents.foreign
      if documents.revision != scheme.revision || documents.foreign != hash {
        documents = (scheme.revision, hash, [:])
      }
    }
    let others = segments.first == "apis" ? others() : []
    let discovery = Discovery(scheme, others: others)
    switch segments.first {
    case nil: return .json(["paths": Value(paths(scheme))])
    case "api" where segments.count == 1, "apis" where segments.count == 1:
      return discoveryRoot(request, scheme, others, isCore: segments.first == "api")
    case "api" where segments.count == 2:
      return discovery.resourceList(GroupVersion(group: "", version: segments[1])).map { .json($0) }
    case "apis" where segments.count == 2:
      return discovery.group(segments[1]).map { .json($0) }
    case "apis" where segments.count == 3:
      return discovery.resourceList(GroupVersion(group: segments[1], version: segments[2]))
        .map { .json($0) }
    case "openapi" where segments.count >= 2 && segments[1] == "v3":
      return openAPI(request, Array(segments.dropFirst(2)), scheme, foreign ?? ForeignOpenAPI())
    case "openapi" where segments.count == 2 && segments[1] == "v2":
      return openAPIVersion2(request, scheme, foreign ?? ForeignOpenAPI())
    case "flagz", "statusz":
      return StatusPages(
        "kube-apiserver", scheme.version, paths: ["/healthz", "/livez", "/metrics", "/readyz", "/version"]
      )
      .response(to: request)
    default: return tokenDocument(request.target.path)
    }
  }

  /// By what others check the tokens of service accounts.
  private func tokenDocument(_ path: String) -> HTTPResponse? {
    let (type, value): (String, Value)
    switch path {
    case "/.well-known/openid-configuration":
      (type, value) = ("application/json", tokens.discovery(at: serverAddress))
    case ServiceAccountTokens.keysPath: (type, value) = ("application/jwk-set+json", tokens.keySet)
    default: return nil
    }
    return HTTPResponse(
      status: 200, fields: ["Content-Type": type, "Cache-Control": "public, max-age=3600"],
      body: .bytes(value.json))
  }

  private func paths(_ scheme: Scheme) -> [String] {
    let groupVersions = scheme.groupVersions.map { "/" + OpenAPIDocument.name(of: $0) }
    return
      ([
        "/.well-known/openid-configuration", "/api", "/apis", "/healthz", "/livez", "/metrics", "/metrics/slis",
        "/openapi/v2", "/openapi/v3", ServiceAccountTokens.keysPath, "/readyz", "/version",
      ]
      + StatusPages.paths(in: scheme.version) + groupVersions).sorted()
  }

  // MARK: Discovery

  /// The aggregated form where the client takes it: it says so by a parameter of its media type, and
  /// the answer's media type says so in turn.
  private func discoveryRoot(
    _ request: HTTPRequest, _ scheme: Scheme, _ others: [RegisteredVersion], isCore: Bool
  ) -> HTTPResponse {
    let discovery: Discovery = Discovery(scheme, others: others)
    for range in MediaRange.parse(request.fields.elements(of: "Accept"))
    where range.type == "application/json" && range.parameters["g"] == "apidiscovery.k8s.io"
      && range.parameters["as"] == "APIGroupDiscoveryList"
    {
      guard let version = range.parameters["v"], version == "v2" || version == "v2beta1" else {
        continue
      }
      let name: String = "\(isCore)/\(version)"
      let document: Document
      if let known = discoveries.withLock({ $0[name] }), known.revision == scheme.revision, known.others == others {
        document = known.document
      } else {
        document = Document(discovery.aggregated(isCore: isCore, version: version).json)
        discoveries.withLock { $0[name] = (scheme.revision, others, document) }
      }
      return answer(
        request, document,
        type:
          "application/json;g=apidiscovery.k8s.io;v=\(version);as=APIGroupDiscoveryList",
        cache: "public")
    }
    return .json(
      isCore ? discovery.coreVersions(serverAddress: serverAddress) : discovery.groupList)
  }

  // MARK: OpenAPI

  private func openAPI(
    _ request: HTTPRequest, _ rest: [String], _ scheme: Scheme, _ foreign: ForeignOpenAPI
  ) -> HTTPResponse? {
    let openAPI = OpenAPIDocument(scheme, patchKinds: Patch.kinds)
    func document(_ groupVersion: GroupVersion) -> Document? {
      guard scheme.groupVersions.contains(groupVersion) else { return nil }
      return self.document("openapi/v3/\(groupVersion)") {
        openAPI.document(groupVersion, version: scheme.version.gitVersion) ?? .null
      }
    }
    if rest.isEmpty {
      // Others' part may have changed since: what is kept under its hash is made of it.
      let index = self.document("openapi/v3 \(foreign.hash)") { () -> Value in
        var index = openAPI.index { document($0)?.hash ?? "" }
        for place in foreign.places { index["paths"].set(place.key, to: place.value) }
        return index
      }
      return answer(request, index, type: "application/json", cache: "no-cache, private")
    }
    let groupVersion: GroupVersion
    switch (rest.first, rest.count) {
    case ("api", 2): groupVersion = GroupVersion(group: "", version: rest[1])
    case ("apis", 3): groupVersion = GroupVersion(group: rest[1], version: rest[2])
    default: return nil
    }
    guard let found = document(groupVersion) else { return nil }
    if let asked = request.target.value(of: "hash"), asked != found.hash {
      // An address of older content: there is newer.
      return HTTPResponse(
        status: 301, fields: ["Location": "\(request.target.path)?hash=\(found.hash)"])
    }
    let isAddressedByHash = request.target.value(of: "hash") != nil
    return answer(
      request, found, type: "application/json",
      cache: isAddressedByHash ? "public, immutable" : "no-cache, private")
  }

  /// The document of clients before 1.24, as JSON or as the protobuf that they ask for.
  private func openAPIVersion2(
    _ request: HTTPRequest, _ scheme: Scheme, _ foreign: ForeignOpenAPI
  ) -> HTTPResponse {
    let wantsProtobuf = MediaRange.parse(request.fields.elements(of: "Accept")).contains {
      $0.type.hasPrefix("application/com.github.proto-openapi.spec.v2")
    }
    func make() -> Value {
      var document = OpenAPIVersion2(scheme, patchKinds: Patch.kinds).document(version: scheme.version.gitVersion)
      for other in foreign.documents { OpenAPIVersion2.merge(other, into: &document) }
      return document
    }
    let document =
      wantsProtobuf
      ? self.document("openapi/v2/protobuf \(foreign.hash)", bytes: { OpenAPIVersion2.protobuf(make()) })
      : self.document("openapi/v2 \(foreign.hash)") { make() }
    return answer(
      request, document, type: wantsProtobuf ? "application/octet-stream" : "application/json",
      cache: "no-cache, private")
  }

  // MARK: Keeping

  private func document(_ name: String, make: () -> Value) -> Document {
    document(name, bytes: { make().json })
  }

  private func document(_ name: String, bytes make: () -> [UInt8]) -> Document {
    let (revision, foreign, known) = documents.withLock { ($0.revision, $0.foreign, $0.byName[name]) }
    if let known { return known }
    let document = Document(make())
    documents.withLock {
      if $0.revision == revision, $0.foreign == foreign { $0.byName[name] = document }
    }
    return document
  }

  private func answer(
    _ request: HTTPRequest, _ document: Document, type: String, cache: String
  ) -> HTTPResponse {
    let tag = "\"\(document.hash)\""
    let fields: HTTPFields = [
      "Content-Type": type, "ETag": tag, "Cache-Control": cache, "Vary": "Accept",
    ]
    let isKnown = request.fields.values(of: "If-None-Match").contains { $0.contains(tag) }
    return isKnown
      ? HTTPResponse(status: 304, fields: fields)
      : HTTPResponse(status: 200, fields: fields, body: .bytes(document.bytes))
  }
}
