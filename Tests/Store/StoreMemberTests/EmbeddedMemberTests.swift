import EtcdMessages
import EtcdProto
import EtcdTransport
import Foundation
import Logging
import Persistence
import Primitives
import StoreMember
import SwiftProtobuf
import TestKit
import Testing

/// A member inside the test's own process, configured without flags.
@Suite struct EmbeddedMemberTests {
  let folder = TestFolder()
  let log = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

  func configuration(scheme: String = "http", port: Int) throws -> StoreConfiguration {
    try StoreConfiguration(
      name: "only", dataDirectory: folder.path + "/data",
      clients: [Endpoint("\(scheme)://127.0.0.1:\(port)", flag: "clients")],
      peers: [Endpoint("http://127.0.0.1:\(port + 1)", flag: "peers")])
  }

  @Test func itServesAndKeepsItsDataOverARestart() async throws {
    let port = try Loopback.freePorts(inARow: 2)
    for revision: Int64 in [2, 3] {
      var member = try MemberServer(configuration(port: port), log: log)
      let end = try await member.run(until: {
        var settings = MessageClient.Settings(endpoints: [.init(host: "127.0.0.1", port: port)])
        settings.callTimeout = .seconds(60)
        let client = MessageClient(settings)
        defer { client.close() }
        let request = Etcdserverpb_PutRequest.with { $0.key = Data("k".utf8) }
        let answer: Etcdserverpb_PutResponse? = try? await client.call("KV/Put", request)
        #expect(answer?.header.revision == revision)
      })
      #expect(end == .stopped)
    }
  }

  @Test func aSecondMemberOnTheSameDataFailsWithTheCause() async throws {
    let configuration = try configuration(port: Loopback.freePorts(inARow: 2))
    var member = try MemberServer(configuration, log: log)
    _ = try await member.run(until: {
      let failure = await #expect(throws: StartFailure.self) {
        var second = try MemberServer(configuration, log: log)
        _ = try await second.run(until: {})
      }
      #expect(failure?.firstCause(PersistenceError.self)?.code == .locked)
    })
  }

  @Test func httpsWithoutACertificateIsRefused() throws {
    let configuration = try configuration(scheme: "https", port: 1)
    #expect(throws: UsageFailure.self) { try MemberServer(configuration, log: log) }
  }
}
