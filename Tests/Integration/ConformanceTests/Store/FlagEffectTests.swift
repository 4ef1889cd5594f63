import Foundation
import TestKit
import Testing

extension StoreConformance {
  /// Each test sets flags to non-default values, the minimum if there is one, and checks that a client sees the effect.
  @Suite(.serialized, .needs("curl", "etcdctl")) struct FlagEffects {
    @Test("Names, URLs and the token make a member's identity")
    func identity() throws {
      let member = try Lone()
      let peer = "http://localhost:\(member.peerPort)"
      let process = try Peers.martlet!.start([
        "store", "--data-dir=\(member.data)", "--name=one", "--listen-client-urls=\(member.client)",
        "--listen-peer-urls=\(member.peer)", "--initial-advertise-peer-urls=\(peer)", "--initial-cluster=one=\(peer)",
        "--initial-cluster-token=blue", "--log-level=error", "--pre-vote=false", "--metrics=extensive",
        "--enable-grpc-gateway=false",
      ])
      try #require(member.isHealthy(), "\(process.errors)")
      // etcd's id: the start of the SHA-1 of peer URLs and token.
      let hash = try Program(path: "/usr/bin/sha1sum").run([], input: peer + "blue").output.prefix(16)
      let list = try Peers.etcdctl!.run(["--endpoints", member.client, "member", "list"])
      #expect(list.output == "\(hash.drop { $0 == "0" }), started, one, \(peer), \(member.client), false\n")
      #expect(Loopback.get(port: member.peerPort, path: "/version")?.contains("etcdserver") == true)
      #expect(Loopback.get(port: member.clientPort, path: "/v3/kv/range")?.hasPrefix("HTTP/1.1 404") == true)
      let metrics = Loopback.get(port: member.clientPort, path: "/metrics")
      #expect(metrics?.contains("grpc_server_handling_seconds_bucket") == true)
      #expect(process.errors.isEmpty, "not even the warning about --pre-vote")
    }

    @Test func smallestLimits() throws {
      let cluster = try StoreCluster(flags: ["--max-txn-ops=1", "--quota-backend-bytes=1"])
      let ctl = Etcdctl(endpoints: cluster.endpoints)
      #expect(try ctl(["txn"], input: "\nget a\n\n\n").hasPrefix("SUCCESS"))
      #expect(try ctl(["txn"], input: "\nget a\nget b\n\n\n").contains("too many operations"))
      #expect(try ctl(["put", "a", "1"]).contains("database space exceeded"))
      cluster.kill(0)
      try cluster.start(0, flags: ["--max-request-bytes=1"])
      #expect(try waitUntil(seconds: 15) { try ctl(["put", "a", "1"]).contains("request is too large") })
    }

    @Test func membershipChecks() throws {
      let cluster = try StoreCluster(flags: ["--max-learners=2", "--strict-reconfig-check=false"])
      func add(_ flags: String...) throws -> String {
        let url = "--peer-urls=http://127.0.0.1:\(try Loopback.freePort())"
        return try Etcdctl(endpoints: cluster.endpoints)(["member", "add", "new", url] + flags)
      }
      for _ in 1...2 { #expect(try add("--learner").contains("added to cluster")) }
      #expect(try add("--learner").contains("too many learner"))
      // The check would refuse a second voter that hasn't started.
      for _ in 1...2 { #expect(try add().contains("added to cluster")) }
    }

    @Test func shortestIntervals() throws {
      let cluster = try StoreCluster(
        flags: ["--watch-progress-notify-interval=100ms", "--heartbeat-interval=1", "--election-timeout=5"])
      // No lease is shorter than one and a half election time-outs: 2 s by default.
      #expect(try Etcdctl(endpoints: cluster.endpoints)(["lease", "grant", "1"]).contains("TTL(1s)"))
      let watch = try Peers.etcdctl!.start(["--endpoints", cluster.endpoints, "watch", "a", "--progress-notify"])
      #expect(isFaster(than: .milliseconds(200)) { watch.output.ranges(of: "progress notify").count })
    }

    @Test func heartbeats() throws {
      let cluster = try StoreCluster(members: 2, flags: ["--heartbeat-interval=10"])
      let port = cluster.members[try cluster.leader()].clientPort
      // A heartbeat has less than 100 bytes, so at the default interval a byte takes more than a millisecond.
      let isFrequent = isFaster(than: .milliseconds(1), over: 1_000) {
        let page = Loopback.get(port: port, path: "/metrics")
        return page?.firstMatch(of: /peer_sent_bytes_total\{.*\} ([0-9]+)/).flatMap { Int($0.1) } ?? 0
      }
      #expect(isFrequent)
    }

    @Test func batchingAtAnyLoad() throws {
      let cluster = try StoreCluster(flags: ["--group-commit-interval=1"])
      func isBatching(_ value: Int) -> Bool {
        Loopback.get(port: cluster.members[0].clientPort, path: "/metrics")?.contains("martlet_batching \(value)")
          == true
      }
      #expect(waitUntil(seconds: 15) { isBatching(1) })
      cluster.kill(0)
      try cluster.start(0, flags: ["--group-commit-interval=0"])
      #expect(waitUntil(seconds: 15) { isBatching(0) })
    }

    @Test func keepAlives() throws {
      let cluster = try StoreCluster(flags: ["--grpc-keepalive-interval=1s", "--grpc-keepalive-timeout=1ms"])
      let silent = try LoopbackConnection(port: cluster.members[0].clientPort)
      silent.send(Self.preface)
      #expect(silent.receiveAll(seconds: 15).isClosed, "the default time-out is 20 s")

      // Send the same PINGs during a call, with the default minimum interval and with the smallest.
      for (flags, isRefused) in [([], true), (["--grpc-keepalive-min-time=0s"], false)] {
        let cluster = try StoreCluster(flags: flags)
        let eager = try LoopbackConnection(port: cluster.members[0].clientPort)
        let pings = (1...8).flatMap { Self.frame(type: 6, Array("ping no\($0)".utf8)) }
        eager.send(Self.preface + Self.watchHeaders + pings)
        var answer = ""
        let isAnswered = waitUntil(seconds: 10) {
          answer += String(decoding: eager.receiveAll(seconds: 0.05).bytes, as: UTF8.self)
          return answer.contains("ping no8") || answer.contains("too_many_pings")
        }
        #expect(isAnswered && answer.contains("too_many_pings") == isRefused, "\(flags)")
      }
    }

    @Test func passwordsAndTokens() throws {
      let cluster = try StoreCluster(flags: ["--bcrypt-cost=4", "--auth-token-ttl=1"])
      let ctl = Etcdctl(endpoints: cluster.endpoints)
      let (backup, secret) = (cluster.dataDirectory(of: 0) + ".backup", cluster.dataDirectory(of: 0) + ".secret")
      try ctl(["user", "add", "root:pw"])
      try ctl(["snapshot", "save", backup])
      #expect(try Data(contentsOf: URL(filePath: backup)).firstRange(of: Data("$04$".utf8)) != nil)
      try ctl(["auth", "enable"])
      func post(_ path: String, _ body: String, _ options: String...) throws -> String {
        try Program(path: "/usr/bin/curl").run(["-s", "-d", body, "\(cluster.endpoints)/v3/\(path)"] + options).output
      }
      func logIn() throws -> String {
        let answer = try post("auth/authenticate", #"{"name":"root","password":"pw"}"#)
        return String(try #require(answer.firstMatch(of: /"token":"([^"]+)"/), "\(answer)").1)
      }
      let token = try logIn()
      usleep(1_100_000)
      #expect(try post("kv/range", #"{"key":"YQ=="}"#, "-H", "Authorization: \(token)").contains("invalid auth token"))

      cluster.kill(0)
      try "a secret".write(toFile: secret, atomically: false, encoding: .utf8)
      try cluster.start(0, flags: ["--auth-token=jwt,sign-method=HS256,priv-key=\(secret)"])
      try cluster.waitUntilHealthy()
      let signed = try logIn()
      #expect(signed.split(separator: ".").count == 3)
      #expect(try post("kv/range", #"{"key":"YQ=="}"#, "-H", "Authorization: \(signed)").contains("revision"))
    }

    @Test(.needs("openssl")) func selfSignedPeers() throws {
      let cluster = try StoreCluster(
        members: 2, flags: ["--auto-tls", "--peer-auto-tls", "--self-signed-cert-validity=3"], secured: .both)
      for port in [cluster.members[0].clientPort, cluster.members[0].peerPort] {
        let lasts = try [2, 4].map { years in
          let check = "openssl x509 -noout -checkend \(years * 365 * 86_400)"
          return try Program(path: "/bin/sh").run(["-c", "openssl s_client -connect 127.0.0.1:\(port) | \(check)"])
            .status == 0
        }
        #expect(lasts == [true, false])
      }

      // As with etcd, a TLS port that also serves HTTP takes PINGs at any rate. The short one ends the connection.
      let pings: [UInt8] = (1...8).flatMap { Self.frame(type: 6, Array("ping no\($0)".utf8)) }
      let bytes: [UInt8] = Self.preface + pings + Self.frame(type: 6, [0])
      let escaped: String = bytes.map { "\\" + String($0, radix: 8) }.joined()
      let client: String = "openssl s_client -quiet -alpn h2 -connect 127.0.0.1:\(cluster.members[0].clientPort)"
      let answer = try Program(path: "/bin/sh").run(["-c", "printf '\(escaped)' | \(client) | tr -cd '[:print:]'"])
      #expect(answer.output.contains("ping no8"))
    }

    @Test(.needs("openssl")) func certificatesOfCallers() throws {
      let files = try TestCertificates()
      try files.issueAuthority("ca")
      // The members' server certificate is not valid for client authentication.
      try files.issue("server", by: "ca", for: "serverAuth")
      for name in ["caller", "revoked"] { try files.issue(name, by: "ca") }
      try files.revoke(["revoked"], by: "ca")
      let (certificate, key, authority) = (files.path("server.crt"), files.path("server.key"), files.path("ca.crt"))
      let cluster = try StoreCluster(
        members: 2,
        flags: [
          "--cert-file", certificate, "--key-file", key, "--trusted-ca-file", authority, "--peer-cert-file",
          certificate, "--peer-key-file", key, "--peer-trusted-ca-file", authority, "--peer-client-cert-file",
          files.path("caller.crt"), "--peer-client-key-file", files.path("caller.key"), "--peer-crl-file",
          files.path("ca.crl"), "--peer-cert-allowed-hostname=other.test,localhost",
          "--client-cert-allowed-hostname=other.test,localhost",
        ], secured: .both)
      let (client, peer) = (cluster.members[0].clientPort, cluster.members[0].peerPort)
      func isServed(_ port: Int, as name: String) throws -> Bool {
        try Program(path: "/usr/bin/curl").run([
          "-s", "--cacert", authority, "--cert", files.path("\(name).crt"), "--key", files.path("\(name).key"),
          "https://127.0.0.1:\(port)/version",
        ]).output.contains("etcdserver")
      }
      #expect(try [client, peer].map { try isServed($0, as: "caller") } == [true, true])
      #expect(try !isServed(peer, as: "revoked"))

      cluster.kill(0)
      try cluster.start(
        0, flags: ["--peer-cert-allowed-hostname=other.test", "--client-cert-allowed-hostname=other.test"])
      try #require(waitUntil(seconds: 15) { (try? LoopbackConnection(port: client)) != nil })
      #expect(try [client, peer].map { try isServed($0, as: "caller") } == [false, false])
    }

    /// Whether a count ever rises by `steps` at less than `interval` a step. A busy machine only makes it take longer.
    private func isFaster(than interval: Duration, over steps: Int = 6, _ count: () -> Int) -> Bool {
      var start = (time: ContinuousClock.now, count: count())
      return waitUntil(seconds: 10) {
        let (before, current) = (ContinuousClock.now, count())
        guard current - start.count >= steps else { return false }
        defer { start = (before, current) }
        return ContinuousClock.now - start.time < interval * (current - start.count - 1)
      }
    }

    // MARK: HTTP/2 by hand, because client libraries keep to the rules

    private static let preface: [UInt8] = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + frame(type: 4, [])

    private static let watchHeaders: [UInt8] = {
      let fields = [":method", "POST", ":scheme", "http", ":path", "/etcdserverpb.Watch/Watch", ":authority", "a"]
      var block: [UInt8] = []
      // HPACK's literals: a zero, then name and value, each behind its length.
      for (position, text) in (fields + ["content-type", "application/grpc"]).enumerated() {
        if position % 2 == 0 { block.append(0) }
        block.append(UInt8(text.utf8.count))
        block += text.utf8
      }
      return frame(type: 1, flags: 4, stream: 1, block)
    }()

    private static func frame(type: UInt8, flags: UInt8 = 0, stream: UInt8 = 0, _ payload: [UInt8]) -> [UInt8] {
      [0, 0, UInt8(payload.count), type, flags, 0, 0, 0, stream] + payload
    }
  }
}
