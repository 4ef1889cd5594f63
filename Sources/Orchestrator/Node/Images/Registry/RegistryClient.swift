import HTTP1Client
import KubeAPI
import Synchronization

/// Reads one repository at one endpoint, and authenticates as that asks.
///
/// Sources: OCI Distribution Specification, "Pull"; the distribution project's "Token Authentication Specification" and
/// "OAuth2 Token Authentication".
final class RegistryClient: Sendable {
  enum Limits {
    /// A token's or an error's document, in bytes.
    static let messageBytes = 64 << 10
    /// What an error repeats of a server's message, in characters.
    static let messageLength = 200
    /// How long a body may stand still, and how long a document may take in all.
    static let patience = Duration.seconds(60)
  }

  /// A manifest as the registry has it.
  struct Manifest: Sendable {
    var bytes: [UInt8]
    var digest: Digest
    var mediaType: String
    var content: Value
  }

  enum Resolution {
    case unchanged(Image)
    case fetched(Manifest)
  }

  private struct State {
    /// The endpoint's, with the scheme that it turned out to speak.
    var root: HTTPTarget
    /// Whom the node says it is when it is asked.
    var credential: RegistryCredential?
    /// What requests carry, once the endpoint has asked.
    var authorization: String?
    /// The same for servers that the endpoint redirects to, by origin.
    var redirectAuthorizations: [String: String] = [:]
  }

  let endpoint: RegistryEndpoint
  private let transport: RegistryTransport
  private let state: Mutex<State>

  init(_ endpoint: RegistryEndpoint, proxies: ProxySettings) {
    self.endpoint = endpoint
    transport = RegistryTransport(endpoint, proxies: proxies)
    state = Mutex(State(root: endpoint.url, credential: endpoint.credentials.first))
  }

  func close() { transport.close() }

  // MARK: Manifests

  /// The first is the one that a manifest without a type is taken for.
  private static let manifestTypes = [
    "application/vnd.oci.image.manifest.v1+json", "application/vnd.oci.image.index.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
    "application/vnd.docker.distribution.manifest.v2+json",
  ]

  /// - Parameter reference: a tag or a digest.
  func manifest(_ reference: String) async throws -> Manifest {
    try await tryingCredentials { try await fetchManifest(reference) }
  }

  /// Checks a known image with a HEAD request, which doesn't count against a registry's pull quota but needs the same
  /// permission. A GET follows if that settles nothing: some servers refuse HEAD or send no digest.
  func resolve(_ reference: String, known: Image?) async throws -> Resolution {
    try await tryingCredentials {
      if let known {
        let accept = Self.manifestTypes.joined(separator: ", ")
        let response = try await get("manifests/\(reference)", [("accept", accept)], method: "HEAD").response
        let digest = Digest(reference) ?? Digest(response.header("docker-content-digest") ?? "")
        if response.status == 200, let digest, digest == known.index ?? known.manifest || digest == Digest(reference) {
          return .unchanged(known)
        }
      }
      return .fetched(try await fetchManifest(reference))
    }
  }

  /// Tries the endpoint's credentials in turn, and keeps the one that works.
  private func tryingCredentials<Content>(_ fetch: () async throws -> Content) async throws -> Content {
    do { return try await fetch() } catch let error as ImageError {
      // Another one may have the right or the quota that this one lacks, and some registries answer an expired password
      // with 400. The first error is reported, since it is that of the best match.
      guard [.refused, .notFound, .unavailable].contains(error.code) else { throw error }
      let first = state.withLock { $0.credential }
      for credential in endpoint.credentials where credential != first {
        use(credential)
        do { return try await fetch() } catch is ImageError {}
      }
      use(first)
      throw error
    }
  }

  /// The endpoint once for each credential that isn't in use.
  var alternatives: [RegistryEndpoint] {
    let current: RegistryCredential? = state.withLock { $0.credential }
    return endpoint.credentials.filter { $0 != current }.map { credential in
      var other: RegistryEndpoint = endpoint
      other.credentials = [credential]
      return other
    }
  }

  private func use(_ credential: RegistryCredential?) {
    state.withLock { state in
      state.credential = credential
      state.authorization = nil
    }
  }

  private func fetchManifest(_ reference: String) async throws -> Manifest {
    let answer = try await get("manifests/\(reference)", [("accept", Self.manifestTypes.joined(separator: ", "))])
    guard answer.response.status == 200 else {
      throw await refusal(answer, of: endpoint.repository + (Digest(reference) == nil ? ":" : "@") + reference)
    }
    let bytes = try await document(answer, limit: Int(ImageStore.Limits.documentBytes))
    let digest = Digest(of: bytes)
    if let wanted = Digest(reference), wanted != digest {
      throw ImageError(.corrupt, "the response does not match manifest \(wanted); check the registry's storage")
    }
    guard let content = try? Value(json: bytes), content.has("manifests") || content.has("config") else {
      throw ImageError(
        .corrupt,
        """
        the response for \(reference) is not an OCI or Docker schema 2 manifest; check that the address is a \
        registry, or push the image again
        """)
    }
    let type = content["mediaType"].string.flatMap { Self.manifestTypes.contains($0) ? $0 : nil }
    return Manifest(bytes: bytes, digest: digest, mediaType: type ?? Self.manifestTypes[0], content: content)
  }

  private func document(_ answer: RegistryTransport.Answer, limit: Int) async throws -> [UInt8] {
    let body = answer.response.body
    var problem = "timed out sending a response"
    do {
      if let bytes = try await within(Limits.patience, { try await body.collect(limit: limit) }) { return bytes }
    } catch let error as HTTPClientError {
      problem = error.code == .tooLarge ? "sent a response of more than \(limit) bytes" : "sent an incomplete response"
    }
    try Task.checkCancellation()
    throw ImageError(.unavailable, "\(answer.url.authority) \(problem); check the server and the network")
  }

  // MARK: Requests

  /// The answer to a request below the repository, whatever its status, after authentication and redirects.
  func get(
    _ path: String, _ headers: [(name: String, value: String)], method: String = "GET"
  ) async throws -> RegistryTransport.Answer {
    var answer = try await getFromEndpoint(method, path, headers)
    // Only the endpoint itself may ask who the node is. A registry that it redirects to gets an anonymous token.
    let url = answer.url
    guard answer.response.status == 401, url.origin != state.withLock({ $0.root.origin }),
      let challenge = Self.challenges(of: answer).first(where: { $0.scheme == "bearer" })
    else { return answer }
    if let known = state.withLock({ $0.redirectAuthorizations[url.origin] }) {
      answer = try await transport.send(method, to: url, headers: headers, confidential: [("authorization", known)])
      if answer.response.status != 401 { return answer }
    }
    guard let fresh = try await authorization(for: challenge, of: url, credential: nil) else { return answer }
    state.withLock { $0.redirectAuthorizations[url.origin] = fresh }
    return try await transport.send(method, to: url, headers: headers, confidential: [("authorization", fresh)])
  }

  private static func challenges(of answer: RegistryTransport.Answer) -> [AuthenticationChallenge] {
    AuthenticationChallenge.parse(
      answer.response.headers.filter { $0.name.lowercased() == "www-authenticate" }.map(\.value))
  }

  private func getFromEndpoint(
    _ method: String, _ path: String, _ headers: [(name: String, value: String)]
  ) async throws -> RegistryTransport.Answer {
    var answer = try await getFindingScheme(method, path, headers)
    let (root, credential) = state.withLock { ($0.root, $0.credential) }
    guard answer.response.status == 401, answer.url.origin == root.origin else { return answer }
    let offered = Self.challenges(of: answer)
    let known = ["bearer", "basic"].compactMap { scheme in offered.first { $0.scheme == scheme } }
    if known.isEmpty, !offered.isEmpty {
      let schemes = Self.printable(offered.map(\.scheme).joined(separator: ", "))
      throw ImageError(.refused, "the registry offers only \(schemes) authentication; enable Basic or Bearer")
    }
    var failure: (any Error)?
    for challenge in known {
      do {
        guard let header = try await authorization(for: challenge, of: root, credential: credential) else { continue }
        state.withLock { $0.authorization = header }
      } catch  where error is ImageError || error is ConnectionFailure {
        failure = failure ?? error
        continue
      }
      answer = try await send(method, path, headers)
      if answer.response.status != 401 || answer.url.origin != root.origin { return answer }
    }
    if let failure { throw failure }
    return answer
  }

  /// Where plain HTTP was only a guess and the server wants TLS, goes over to that.
  private func getFindingScheme(
    _ method: String, _ path: String, _ headers: [(name: String, value: String)]
  ) async throws -> RegistryTransport.Answer {
    let plain = state.withLock { $0.root }
    guard !endpoint.hasScheme, !plain.isSecure else { return try await send(method, path, headers) }
    let first: Result<RegistryTransport.Answer, any Error>
    do {
      let answer = try await send(method, path, headers)
      // That is what Go's servers and nginx say to a plain request on a TLS port.
      guard answer.response.status == 400 else { return answer }
      first = .success(answer)
    } catch let failure as ConnectionFailure where failure.suggestsTLS && failure.url.origin == plain.origin {
      first = .failure(failure)
    }
    var secure = plain
    secure.isSecure = true
    if !endpoint.hasPort { secure.port = 443 }
    do {
      let answer = try await send(method, path, headers, root: secure)
      state.withLock { [secure] in $0.root = secure }
      return answer
    } catch let failure as ConnectionFailure {
      switch failure.reason {
      case .untrustedCertificate, .otherName, .invalidCertificate, .clientCertificate, .handshake: throw failure
      default: return try first.get()
      }
    }
  }

  private func send(
    _ method: String, _ path: String, _ headers: [(name: String, value: String)], root: HTTPTarget? = nil
  ) async throws -> RegistryTransport.Answer {
    let known = state.withLock { $0 }
    var url = root ?? known.root
    url.path +=
      "/\(endpoint.repository)/\(path)" + (endpoint.mirrored.map { "?ns=\(PercentEncoding.encode($0))" } ?? "")
    var confidential = endpoint.headers
    if let authorization = known.authorization {
      confidential.removeAll { $0.name == "authorization" }
      confidential.append(("authorization", authorization))
    }
    return try await transport.send(method, to: url, headers: headers, confidential: confidential)
  }

  /// What an answer of a wrong status means.
  ///
  /// - Parameter subject: what was asked for.
  func refusal(_ answer: RegistryTransport.Answer, of subject: String) async -> ImageError {
    let body = (try? await document(answer, limit: Limits.messageBytes)) ?? []
    let said = (try? Value(json: body))?["errors"].elements.first
    let words = said?["message"].string ?? said?["code"].string
    let message = words.map { ": server message: \(Self.printable($0))" } ?? ""
    let (status, server) = (answer.response.status, answer.url.authority)
    let (root, credential) = state.withLock { ($0.root, $0.credential) }
    switch status {
    case 404:
      return ImageError(.notFound, "the registry has no \(subject); check the image's name and tag, or push the image")
    case 401, 403:
      let places =
        "the pod's imagePullSecrets or configs.\"\(RegistryEndpoint.canonical(root.authority))\".auth in registries.yaml"
      return ImageError(
        .refused,
        "pull access denied, repository does not exist or may require authorization (status \(status) from \(server))"
          + "\(message); \(credential == nil ? "give a user and password in" : "check the user and password in") \(places)"
      )
    case 429:
      return ImageError(
        .unavailable,
        "too many requests (status 429)\(message); wait, log in, or configure a mirror in registries.yaml")
    case 400 where !answer.url.isSecure && words == nil:
      return ImageError(
        .unavailable,
        "status 400 from \(server); if it speaks TLS, list \"https://\(server)\" as its endpoint in registries.yaml")
    default:
      // Without the URL: its query may be a signature that grants access.
      return ImageError(
        .unavailable, "unexpected status \(status) from \(server) for \(subject)\(message); check the server's log")
    }
  }

  private static func printable(_ text: String) -> String {
    let scalars = text.unicodeScalars.prefix(Limits.messageLength).map { scalar -> Unicode.Scalar in
      scalar.properties.generalCategory == .control ? " " : scalar
    }
    return String(String.UnicodeScalarView(scalars))
  }

  // MARK: Authentication

  /// The `Authorization` header that meets a challenge; nil where the node has nothing to meet it with.
  private func authorization(
    for challenge: AuthenticationChallenge, of root: HTTPTarget, credential: RegistryCredential?
  ) async throws -> String? {
    if challenge.scheme == "basic" { return credential?.basic }
    if let token = credential?.token { return "Bearer " + token }
    guard var url = challenge.parameters["realm"].flatMap({ HTTPTarget($0) ?? root.following($0) }),
      HTTPTarget("\(url)") != nil
    else { throw ImageError(.unavailable, "the registry requires a token but gives no token URL; check its realm") }
    guard url.isSecure || !root.isSecure else {
      throw ImageError(
        .refused,
        "refusing to send the password to token server \(url.authority) without TLS; configure an https realm")
    }
    let scopes = challenge.parameters["scope"] ?? "repository:\(endpoint.repository):pull"
    var fields: [(name: String, value: String)] = challenge.parameters["service"].map { [("service", $0)] } ?? []
    func encoded() -> String { fields.map { "\($0.name)=\(PercentEncoding.encode($0.value))" }.joined(separator: "&") }
    let answer: RegistryTransport.Answer
    if let refreshToken = credential?.identityToken {
      fields.append(("scope", scopes))
      fields += [("client_id", "martlet"), ("grant_type", "refresh_token"), ("refresh_token", refreshToken)]
      answer = try await transport.send(
        to: url, headers: [("content-type", "application/x-www-form-urlencoded")], confidential: [], form: encoded())
    } else {
      for scope in scopes.split(separator: " ") { fields.append(("scope", String(scope))) }
      url.path += (url.path.contains("?") ? "&" : "?") + encoded()
      var confidential: [(name: String, value: String)] = []
      if let basic = credential?.basic { confidential.append(("authorization", basic)) }
      answer = try await transport.send(to: url, headers: [("accept", "application/json")], confidential: confidential)
    }
    guard answer.response.status == 200 else { throw await refusal(answer, of: "token") }
    let content = try? Value(json: await document(answer, limit: Limits.messageBytes))
    let tokens = ["token", "access_token"].compactMap { content?[$0].string }
    guard let token = tokens.first(where: RegistryCredential.isToken) else {
      throw ImageError(.unavailable, "the token server \(url.authority) returned no token; check that server's log")
    }
    return "Bearer " + token
  }
}
