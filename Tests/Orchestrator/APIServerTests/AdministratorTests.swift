import KubeAPI
import Testing

@testable import APIServer
@testable import RequestHandlers

@Suite("The administrator's generations", .timeLimit(.minutes(1)))
struct AdministratorTests {
  private func authenticator(_ generation: Int64) -> Authenticator {
    Authenticator(tokens: ["token-\(generation)": Administrator.user(generation: generation)])
  }

  @Test("earlier ones are revoked, and nobody else is")
  func revoked() {
    #expect(
      [0, 4, 5, 6].map { authenticator(5).isRevoked(Administrator.user(generation: $0)) } == [true, true, false, false])
    #expect(!authenticator(0).isRevoked(Administrator.user(generation: 0)))
    #expect(!authenticator(5).isRevoked(UserInfo(name: "ann", groups: ["system:masters"])))
  }

  @Test("a web session ends with the generation that began it", arguments: [nil, "token-1"])
  func sessions(token: String?) async throws {
    let store = MemoryStore()
    func sessions(_ generation: Int64) -> WebSessions {
      WebSessions(
        store: store, authenticator: authenticator(generation), isReady: { true },
        now: { Timestamp(secondsSinceEpoch: 1_767_225_600) })
    }
    let secret = try await sessions(1).begin(.init(user: Administrator.user(generation: 1), token: token)).secret
    #expect(try await sessions(1).session(secret) != nil)
    #expect(try await sessions(2).session(secret) == nil)
  }
}
