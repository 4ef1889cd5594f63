import HTTPServer
import HostEnvironment
import KubeAPI
import RequestHandlers

/// The entry point for browsers: everything below `/ui/`. It runs before the router, and resolves a session to a user.
///
/// | path | what |
/// |---|---|
/// | `/ui/`, `/ui/main.js`, … | the page's files, for anybody (`PageFiles`) |
/// | `/ui/session` | POST signs in by a link's secret, a token or a provider's code, GET says who it is, DELETE signs out |
/// | `/ui/provider` | GET names the OpenID provider, if there is one; POST begins to sign in there (`ProviderSignIn`) |
/// | `/ui/api/…`, `/ui/apis/…` | the API, as the session's user |
/// | `/ui/links`, `/ui/data/…` | `PageEndpoints`, behind the router's filters |
///
/// # Why a session has two halves
///
/// A browser sends a cookie to every port of a host, and pods serve node ports and Ingresses there. So the cookie alone
/// is worth nothing: each request also shows a key, which the page keeps in the storage of its own origin. The key
/// alone is worth nothing either, and no script reads the cookie. The cookie's path is `/ui/`, and both are taken off
/// here, so neither reaches a pod or an aggregated server.
///
/// Pods also serve pages from this very origin, by `pods/proxy`. Such a page could read the key. Where a browser asks
/// for one directly, it gets it in a sandbox, which has an origin of its own.
struct WebUI: Sendable {
  enum Limits {
    /// How long a stream may outlive its session.
    static let streamCheck: Duration = .seconds(3)
    /// Maximum size of a sign-in request, which anybody may send. Its token is written to the store.
    static let signInBytes = 16 << 10
  }

  let sessions: WebSessions
  let router: @Sendable (HTTPRequest) async -> HTTPResponse

  func handle(_ request: HTTPRequest) async -> HTTPResponse {
    guard request.target.segments.first == "ui" else { return Self.confined(await router(request), for: request) }
    if let file = PageFiles.answer(request) { return file }
    var response: HTTPResponse
    do throws(StatusError) { response = try await answer(BrowserRequest(request)) } catch {
      response = HTTPResponse(error)
    }
    response.fields["Cache-Control"] = "no-store"
    response.fields["Content-Security-Policy"] = "default-src 'none'; frame-ancestors 'none'; sandbox"
    response.fields["X-Content-Type-Options"] = "nosniff"
    return response
  }

  private func answer(_ browser: BrowserRequest) async throws(StatusError) -> HTTPResponse {
    let request = browser.request
    let isSession = request.target.path == "/ui/session"
    // `martlet ui` and kubectl have no session, and authenticate with their usual credentials.
    guard isSession || browser.key != nil else { return await router(request) }
    guard browser.isFromOwnOrigin else {
      throw StatusError(code: 403, reason: .forbidden, message: "sessions are valid only for same-origin requests")
    }
    if request.target.path == "/ui/provider" { return .json(try await provider(for: browser)) }
    if isSession, request.method == "POST" { return try await signIn(browser) }
    let forwarded = try browser.forwarded()
    guard let secret = browser.secret, let session = try await sessions.session(secret) else {
      return await route(forwarded, as: nil)
    }
    var response = await route(forwarded, as: session.user)
    response.fields["Set-Cookie"] = nil
    guard isSession else { return ending(response, with: secret) }
    if request.method == "DELETE" {
      try await sessions.end(secret)
      response.fields["Set-Cookie"] = browser.cookie("", for: .zero)
    }
    response.fields["Martlet-Session-End"] = session.end.description
    return response
  }

  private func provider(for browser: BrowserRequest) async throws(StatusError) -> Value {
    let provider = sessions.provider.current
    guard browser.request.method == "POST" else { return ["issuer": Value(provider?.issuer.url)] }
    guard let provider else { throw .badRequest("no OpenID provider is configured") }
    do { return try await provider.begin(from: browser.page) } catch {
      throw .serviceUnavailable("cannot sign in at the provider: \(error)")
    }
  }

  /// The request also goes through the router, without its body, so that the audit log records the sign-in.
  private func signIn(_ browser: BrowserRequest) async throws(StatusError) -> HTTPResponse {
    guard browser.request.body.count <= Limits.signInBytes else { throw .tooLarge("limit is \(Limits.signInBytes)") }
    let body = (try? Value(json: browser.request.body)) ?? .null
    var grant: WebSessions.Grant?
    var failure: AccessFailure?
    if let link = body["link"].string {
      grant = try await sessions.redeem(link: link)
    } else if let token = body["token"].string {
      grant = try await sessions.grant(token: token)
    } else if let code = body["code"].string, let verifier = body["verifier"].string,
      let provider = sessions.provider.current
    {
      do throws(AccessFailure) {
        grant = try await provider.redeem(code: code, verifier: verifier, from: browser.page, now: sessions.now())
      } catch {
        failure = error
      }
    } else {
      throw .badRequest("signing in takes a JSON object with a \"link\" or a \"token\"")
    }
    var forwarded = try browser.forwarded()
    forwarded.body = []
    var response = await route(forwarded, as: grant?.user)
    if let failure { throw StatusError(code: 401, reason: .unauthorized, message: failure.description) }
    guard let grant, response.status == 200 else { return response }
    if let old = browser.secret { try await sessions.end(old) }
    let (secret, end) = try await sessions.begin(grant)
    response.fields["Set-Cookie"] = browser.cookie(secret.cookie, for: WebSessions.Limits.session)
    response.fields["Martlet-Key"] = secret.key
    response.fields["Martlet-Session-End"] = end.description
    return response
  }

  private func route(_ request: HTTPRequest, as user: UserInfo?) async -> HTTPResponse {
    await WebSender.$current.withValue(WebSender(user: user)) { await router(request) }
  }

  // MARK: Streams

  /// Watches, logs and terminals end with their session.
  private func ending(_ response: HTTPResponse, with secret: WebSessions.Secret) -> HTTPResponse {
    var response = response
    switch response.body {
    case .bytes: break
    case .stream(let produce):
      response.body = .stream { writer in try await during(secret) { try await produce(writer) } }
    case .upgrade(let framing, let serve):
      response.body = .upgrade(framing) { stream in try? await during(secret) { await serve(stream) } }
    }
    return response
  }

  private func during(_ secret: WebSessions.Secret, _ work: @escaping @Sendable () async throws -> Void) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { try await work() }
      // A session that can't be checked ends its streams too. The page opens them again.
      group.addTask {
        repeat { try await Task.pause(for: Limits.streamCheck) } while try await sessions.session(secret) != nil
      }
      try await group.next()
      group.cancelAll()
    }
  }

  // MARK: Other people's pages

  /// Sandboxes pages from pods, nodes and aggregated servers, whose responses are streams. `kubectl proxy` is exempt,
  /// as it serves them from its own origin. It is recognized by its token, or by its certificate plus
  /// `X-Forwarded-For`.
  private static func confined(_ response: HTTPResponse, for request: HTTPRequest) -> HTTPResponse {
    guard case .stream = response.body, request.fields.contains("Sec-Fetch-Dest") else { return response }
    let hasToken = request.fields["Authorization"]?.lowercased().hasPrefix("bearer ") == true
    if hasToken || request.connection.clientCertificate != nil && request.fields.contains("X-Forwarded-For") {
      return response
    }
    var response = response
    response.fields.append("Content-Security-Policy", "sandbox allow-scripts allow-forms allow-downloads")
    response.fields["Service-Worker-Allowed"] = nil
    return response
  }
}
