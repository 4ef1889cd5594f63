import EtcdTransport
import EtcdWire
import HTTP2
import Synchronization

/// A name and password, and the token that the store gave for them last. All connections of a client share it.
final class Login: Sendable {
  /// The result of a login.
  struct Token: Sendable {
    /// The token; nil if the store has authentication disabled.
    let text: String?
    /// Rises with each login.
    let number: Int
  }

  private struct State {
    var token: Token?
    /// The login in progress. All waiting calls share it, because each login costs the store a slow password hash.
    var renewal: Task<Result<Token, StoreError>, Never>?
  }

  private let username: String
  private let password: String
  private let state = Mutex(State())
  private static let timeout = Duration.seconds(5)

  init(username: String, password: String) {
    self.username = username
    self.password = password
  }

  /// The token in use, or a new one in its place.
  ///
  /// - Parameter refused: the token that a server has rejected, if any.
  func token(
    after refused: Token?, over transport: HTTP2Transport
  ) async throws(StoreError) -> Token {
    let renewal: Task<Result<Token, StoreError>, Never> = state.withLock { state in
      if let token = state.token, token.number != refused?.number { return Task { .success(token) } }
      if let renewal = state.renewal { return renewal }
      let number = (state.token?.number ?? 0) + 1
      let renewal = Task { [self] in
        let result = await logIn(over: transport).map { Token(text: $0, number: number) }
        self.state.withLock { state in
          state.renewal = nil
          if case .success(let token) = result { state.token = token }
        }
        return result
      }
      state.renewal = renewal
      return renewal
    }
    return try await renewal.value.get()
  }

  private func logIn(over transport: HTTP2Transport) async -> Result<String?, StoreError> {
    do throws(StoreError) {
      var request: [UInt8] = []
      request.append(field: 1, text: username)
      request.append(field: 2, text: password)
      let bytes = try await transport.call("/etcdserverpb.Auth/Authenticate", request, timeout: Self.timeout)
      return .success(
        try StoreMessages.decode(bytes) { (answer: AuthenticateResponse) throws(StoreError) in
          String(decoding: answer.token, as: UTF8.self)
        })
    } catch {
      if error.status?.message == EtcdWire.EtcdError.authNotEnabled.text { return .success(nil) }
      return .failure(error)
    }
  }
}

/// A connection whose calls carry a login's token.
final class AuthenticatedTransport: CallTransport {
  private let transport: HTTP2Transport
  private let login: Login
  private let token: Mutex<Login.Token>

  init(_ transport: HTTP2Transport, _ login: Login) async throws(StoreError) {
    self.transport = transport
    self.login = login
    let token: Login.Token
    do throws(StoreError) { token = try await login.token(after: nil, over: transport) } catch {
      transport.close()
      throw error
    }
    self.token = Mutex(token)
    use(token)
  }

  private func use(_ token: Login.Token) {
    self.token.withLock { $0 = token }
    transport.setMetadata(token.text.map { [HeaderField("token", $0)] } ?? [])
  }

  var isUsable: Bool { transport.isUsable }

  func close() { transport.close() }

  func drain() { transport.drain() }

  func call(
    _ method: String, _ request: [UInt8], timeout: Duration, silence: Duration
  ) async throws(StoreError) -> [UInt8] {
    let used = token.withLock { $0 }
    do throws(StoreError) {
      return try await transport.call(method, request, timeout: timeout, silence: silence)
    } catch {
      guard Self.asksForLogin(error) else { throw error }
      use(try await login.token(after: used, over: transport))
      return try await transport.call(method, request, timeout: timeout, silence: silence)
    }
  }

  func open(
    _ method: String, requiresLeader: Bool, timeout: Duration
  ) async throws(StoreError) -> any CallStream {
    try await transport.open(method, requiresLeader: requiresLeader, timeout: timeout)
  }

  func renewLogin(after error: StoreError) async throws(StoreError) -> Bool {
    // Before 3.5.5, etcd fails a watch with "permission denied" when its token has expired.
    guard Self.asksForLogin(error) || error.status?.code == .permissionDenied else { return false }
    use(try await login.token(after: token.withLock { $0 }, over: transport))
    return true
  }

  private static func asksForLogin(_ error: StoreError) -> Bool {
    let texts: [EtcdWire.EtcdError] = [.invalidAuthToken, .oldAuthRevision, .userEmpty]
    return texts.contains { $0.text == error.status?.message }
  }
}

extension [UInt8] {
  fileprivate mutating func append(field: UInt32, text: String) {
    Array(text.utf8).withUnsafeBytes { append(field: field, bytes: $0) }
  }
}

/// `etcdserverpb.AuthenticateResponse`, as far as it concerns a client.
private struct AuthenticateResponse: WireMessage {
  var token = UnsafeRawBufferPointer(start: nil, count: 0)
  private(set) var hasUnknownFields = false

  mutating func merge(_ bytes: UnsafeRawBufferPointer, _ nesting: Nesting) throws(WireError) {
    var reader = FieldReader(bytes)
    while try reader.next() {
      switch reader.tag {
      case 0x12: token = try reader.bytes()
      default: try reader.skip()
      }
    }
  }

  func append(to output: inout [UInt8]) { output.append(field: 2, bytes: token) }
}
