import Foundation
import TestKit
import Testing

extension StoreConformance {
  /// A starting member never serves partial data: clients wait until it has all its earlier data, or all its cluster's.
  @Suite(.serialized, .needs("etcdctl")) struct Readiness {
    private static let keys = 20_000

    @Test("The first answer of a member that was killed is whole")
    func restart() throws {
      let member = try Lone()
      let first = try Peers.martlet!.start(member.arguments)
      #expect(member.isHealthy())
      try Self.fill(member.clientPort)
      first.kill()
      let again = try Peers.martlet!.start(member.arguments)
      #expect(try Self.firstCount(member.clientPort) == Self.keys, "\(again.errors)")
      again.kill()
      let third = try Peers.martlet!.start(member.arguments)
      let outcome = try Peers.etcdctl!.run(
        [
          "--endpoints", "127.0.0.1:\(member.clientPort)", "get", "", "--prefix", "--count-only", "--consistency=s",
          "-w", "fields",
        ])
      #expect(outcome.output.contains("\"Count\" : \(Self.keys)"), "\(outcome.errors)\(third.errors)")
      third.kill()
    }

    @Test("So is that of a new learner, which can be promoted right after it")
    func newMember() throws {
      let cluster = try GrowingCluster()
      try cluster.start(0, state: "new")
      #expect(cluster.isHealthy(0))
      try Self.fill(cluster.ports[0].client)
      let id = try cluster.add(1, "--learner")
      try cluster.start(1, state: "existing")
      #expect(try Self.firstCount(cluster.ports[1].client) == Self.keys, "\(cluster.log(1))")
      #expect(try cluster.ctl(0, ["member", "promote", id]).contains("promoted in cluster"))
      #expect(Loopback.get(port: cluster.ports[1].client, path: "/readyz")?.hasSuffix("ok\n") == true)
    }

    @Test("While it waits for its cluster, a member is alive and not ready")
    func waiting() throws {
      let cluster = try StoreCluster(members: 3, flags: ["--wait-cluster-ready-timeout=4s"])
      for member in 0..<3 { cluster.kill(member) }
      try cluster.start(0, flags: ["--log-level=info"])
      let port = cluster.members[0].clientPort
      #expect(waitUntil(seconds: 10) { Loopback.get(port: port, path: "/livez")?.contains("200 OK") == true })
      let readiness = try #require(Loopback.get(port: port, path: "/readyz"))
      #expect(readiness.contains("503") && readiness.contains("catching up"), "\(readiness)")
      // No other member comes back, so this member serves the data that it has.
      #expect(try Self.firstCount(port) == 0)
      let line = "ready to serve client requests"
      #expect(!cluster.log(of: 0).contains(line), "it takes no writes")
      // The other members restart under new names. The new names must be visible as soon as the members report ready.
      for member in 1...2 { try cluster.start(member, flags: ["--log-level=info", "--name=new\(member)"]) }
      #expect(waitUntil(seconds: 20, every: 0.002) { (0..<3).allSatisfy { cluster.log(of: $0).contains(line) } })
      let members = try #require(Self.ask(port, "/v3/cluster/member/list", #"{"linearizable":true}"#))
      #expect(members.contains("new1") && members.contains("new2"), "\(members)")
    }

    /// What the gateway answers to a request.
    private static func ask(_ port: Int, _ path: String, _ body: String) -> String? {
      guard let connection = try? LoopbackConnection(port: port) else { return nil }
      connection.send(
        "POST \(path) HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: \(body.utf8.count)\r\n\r\n\(body)"
      )
      let answer = connection.receiveAll(seconds: 20).bytes
      return answer.isEmpty ? nil : String(decoding: answer, as: UTF8.self)
    }

    private static func fill(_ port: Int) throws {
      for start in stride(from: 0, to: keys, by: 100) {
        let puts = (start..<start + 100).map { number in
          let key = Data("key-\(number)".utf8).base64EncodedString()
          return "{\"requestPut\":{\"key\":\"\(key)\",\"value\":\"dg==\"}}"
        }
        let answer = ask(port, "/v3/kv/txn", "{\"success\":[\(puts.joined(separator: ","))]}")
        #expect(answer?.contains("\"succeeded\":true") == true)
      }
    }

    /// The key count in the first response to a serializable read, polled from the moment the port opens.
    private static func firstCount(_ port: Int) throws -> Int {
      var answer: String?
      _ = waitUntil(seconds: 20, every: 0.002) {
        answer = ask(
          port, "/v3/kv/range", "{\"key\":\"AA==\",\"rangeEnd\":\"AA==\",\"serializable\":true,\"countOnly\":true}")
        return answer != nil
      }
      let text = try #require(answer)
      #expect(text.contains("200 OK"), "\(text)")
      // A count of zero is left out.
      return text.firstMatch(of: /"count":"([0-9]+)"/).flatMap { Int($0.1) } ?? 0
    }
  }
}
