import APICensus
import EtcdTransport
import HTTPServer
import KubeAPI
import Synchronization
import Testing

@testable import APIServer
@testable import RequestHandlers

/// The cases that need a fake clock or access to the store. `BrowserTests` has the rest, with real servers.
@Suite("Links and sessions of the web page", .timeLimit(.minutes(1)))
struct WebSessionTests {
  private final class Clock: Sendable {
    let time = Mutex(Timestamp(secondsSinceEpoch: 1_767_225_600))
    var now: Timestamp { time.withLock { $0 } }
    func pass(seconds: Int) { time.withLock { $0 = $0.adding(.seconds(seconds)) } }
  }

  private static let ann = UserInfo(name: "ann", uid: "7", groups: ["staff"], extra: ["floor": ["2"]])
  private let clock = Clock()
  private let store = MemoryStore()

  private var sessions: WebSessions {
    WebSessions(
      store: store, authenticator: Authenticator(tokens: ["anns-token": Self.ann]), isReady: { true },
      now: { [clock] in clock.now })
  }

  @Test("a session ends when the CA of its certificate is removed, and outlasts the removal of another")
  func removedCA() async throws {
    let folder = TemporaryDirectory()
    let own: ClusterPKI = try ClusterPKI(directory: folder.path)
    let other: String = try own.frontProxy().authorityPEM
    let lines: [Substring] = try own.ensureScheduler().certificatePEM.split(separator: "\n")
    let certificate: [UInt8] = try #require(Base64.decode(lines.dropFirst().dropLast().joined()))
    let issuers: [String] = ClientCAs(pem: other + own.authorityPEM).possibleIssuers(of: certificate)
    let sessions: WebSessions = sessions
    let secret = try await sessions.begin(.init(user: Self.ann, issuers: issuers)).secret
    sessions.clientCAs.replace(by: ClientCAs(pem: own.authorityPEM))
    #expect(try await sessions.session(secret)?.user == Self.ann)
    sessions.clientCAs.replace(by: ClientCAs(pem: other))
    #expect(try await sessions.session(secret) == nil)
  }

  @Test("a link works once, and for ten minutes")
  func link() async throws {
    let early = try await sessions.makeLink(.init(user: Self.ann)).secret
    let late = try await sessions.makeLink(.init(user: Self.ann)).secret
    clock.pass(seconds: 599)
    #expect(try await sessions.redeem(link: early)?.user == Self.ann)
    #expect(try await sessions.redeem(link: early) == nil)
    clock.pass(seconds: 1)
    #expect(try await sessions.redeem(link: late) == nil)
  }

  @Test(
    "a session ends after eight hours, or with the certificate that made its link",
    arguments: [(certificate: 100_000, session: 28_800), (certificate: 900, session: 900)])
  func end(_ seconds: (certificate: Int, session: Int)) async throws {
    let limit = clock.now.adding(.seconds(seconds.certificate))
    let link = try await sessions.makeLink(.init(user: Self.ann, limit: limit)).secret
    let grant = try #require(try await sessions.redeem(link: link))
    let secret = try await sessions.begin(grant).secret
    #expect(try await sessions.redeem(link: "\(secret.cookie).\(secret.key)") == nil)
    clock.pass(seconds: seconds.session - 1)
    #expect(try await sessions.session(secret)?.user == Self.ann)
    clock.pass(seconds: 1)
    #expect(try await sessions.session(secret) == nil)
  }

  @Test("a user's 65th session ends that user's oldest, and the store tells no secret")
  func bound() async throws {
    let others = try await sessions.begin(.init(user: UserInfo(name: "bob"))).secret
    let grant = try #require(try await sessions.grant(token: "anns-token"))
    var own: [WebSessions.Secret] = []
    for _ in 0...WebSessions.Limits.recordsPerUser { own.append(try await sessions.begin(grant).secret) }
    #expect(try await sessions.session(own[0]) == nil)
    #expect(try await sessions.session(own[1]) != nil)
    #expect(try await sessions.session(others) != nil)

    let records = try await store.read(StoreQuery(.prefix(Array("/registry/".utf8)))).records
    #expect(records.count == WebSessions.Limits.recordsPerUser + 1)
    let stored = String(decoding: records.flatMap { $0.key + $0.value }, as: UTF8.self)
    for hidden in ["anns-token", own[1].cookie, own[1].key] { #expect(!stored.hasPart(hidden)) }
  }

  @Test("nothing of a session goes on to the router, and so to no other server")
  func forwarding() throws {
    let browser = BrowserRequest(
      HTTPRequest(
        method: "GET", target: try #require(RequestTarget("/ui/apis/metrics.test/v1/things?limit=1")),
        fields: [
          "Host": "cluster.test:6443", "Cookie": "a=b; __Secure-martlet-6443=one", "Authorization": "Bearer x",
          "Sec-WebSocket-Protocol": "v4.channel.k8s.io, martlet-key.two",
        ], body: [], connection: ConnectionFacts(peerAddress: "", isSecure: true, clientCertificate: [1])))
    #expect(browser.secret?.cookie == "one" && browser.secret?.key == "two")
    let forwarded = try browser.forwarded()
    #expect(forwarded.fields == ["Host": "cluster.test:6443", "Sec-WebSocket-Protocol": "v4.channel.k8s.io"])
    #expect(forwarded.target == RequestTarget("/apis/metrics.test/v1/things?limit=1"))
    #expect(forwarded.connection.clientCertificate == nil)
  }
}
