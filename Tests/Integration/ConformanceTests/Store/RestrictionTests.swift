import Foundation
import TestKit
import Testing

extension StoreConformance {
  /// Settings that keep somebody out are enforced, or stop the start.
  @Suite(.serialized, .needs("curl")) struct Restrictions {
    private static let asNobody: [String] = ["--reuid=65534", "--regid=65534", "--clear-groups"]
    private static let setpriv: Program = Program(path: "/usr/bin/setpriv")

    @Test("Another user reaches neither the protected keys nor the peer port, and a named user does", .needs("root"))
    func otherUsers() throws {
      let store = try StoreCluster(members: 2, flags: ["--protected-prefixes=/registry/", "--trusted-uids=4242"])
      let member = store.members[1]
      let put = try Peers.martlet!.run(["ctl", "--endpoints", member.endpoint, "put", "/registry/a", "hidden"])
      #expect(put.output == "OK\n", "\(put.errors)")
      func status(as user: Int, _ port: Int, _ path: String, key: String? = nil) throws -> String {
        let body = key.map { ["-d", #"{"key":"\#(Data($0.utf8).base64EncodedString())"}"#] } ?? []
        let curl = ["curl", "-s", "-o", "/dev/null", "-w", "%{http_code}", "http://127.0.0.1:\(port)\(path)"]
        return try Self.setpriv.run(["--reuid=\(user)"] + curl + body).output
      }
      for (user, isTrusted) in [(0, true), (4_242, true), (65_534, false)] {
        #expect(
          try status(as: user, member.clientPort, "/v3/kv/range", key: "/registry/a") == (isTrusted ? "200" : "403"))
        #expect(try status(as: user, member.clientPort, "/v3/kv/put", key: "/app/a") == "200")
        #expect(try status(as: user, member.peerPort, "/members") == (isTrusted ? "200" : "000"))
      }

      // A process that takes over the ports of a stopped member gets no data from the other members or the API server.
      store.kill(1)
      let ports = [member.clientPort, member.peerPort]
      let listen = "import socket, time; s = [socket.create_server(('127.0.0.1', p)) for p in \(ports)]; time.sleep(99)"
      let listener = try Self.setpriv.start(Self.asNobody + ["/usr/bin/python3", "-c", listen])
      defer { listener.kill() }
      let isRefused = waitUntil(seconds: 15) { store.log(of: 0).contains("listens there is not trusted") }
      #expect(isRefused, "\(store.log(of: 0))\(listener.errors)")
      let folder = TestFolder()
      let server = try Peers.martlet!.start([
        "apiserver", "--etcd-servers", "http://\(member.endpoint)", "--etcd-verify-listener", "--data-dir", folder.path,
        "--secure-port", "0",
      ])
      defer { withExtendedLifetime(folder) { server.kill() } }
      #expect(waitUntil(seconds: 30) { server.errors.contains("no trusted process listens there") }, "\(server.errors)")
    }

    @Test("A restriction that would have no effect stops the start, with the reason")
    func refusals() throws {
      let folder = TestFolder()
      let file = folder.path + "/store.yaml"
      try "heartbeat-interval: 0\n".write(toFile: file, atomically: false, encoding: .utf8)
      let cases: [(command: String, reason: String)] = [
        ("apiserver --authorization-mode=Node,RBAC,Webhook", "Webhook needs"),
        ("apiserver --authorization-mode=Webhook --authorization-mode=RBAC", "Webhook needs"),
        (
          "apiserver --enable-admission-plugins=AlwaysPullImages --enable-admission-plugins=NodeRestriction",
          "the plugin AlwaysPullImages is not supported"
        ),
        ("apiserver --enable-admission-plugins=ServiceAccount --disable-admission-plugins=ServiceAccount", "in both"),
        ("apiserver --etcd-cafile=ca.crt", "don't secure http:// URLs"),
        ("apiserver --tls-min-version=VersionTLS14", "--tls-min-version"),
        ("controllers --controllers=*,-csrapproving --controllers=*", "controllers can't be disabled"),
        ("proxy --proxy-mode=userspace --localhost-nodeports=false", "needs nftables"),
        ("store --client-cert-auth", "don't protect http:// URLs"),
        ("store --peer-trusted-ca-file=ca.crt", "don't protect http:// URLs"),
        ("store --client-cert-auth --auto-tls --listen-client-urls=https://127.0.0.1:0", "no effect with --auto-tls"),
        ("store --config-file=\(file) --client-cert-auth", "--client-cert-auth would be ignored"),
        ("store --config-file=\(file) --client-cert-auth=false", "--heartbeat-interval must be"),
        ("store --trusted-uids=1000", "needs --protected-prefixes"),
      ]
      let member = try Lone()
      let apiServer = ["apiserver", "--etcd-servers", member.client, "--secure-port", "0"]
      for (command, reason) in cases {
        // If a command wrongly starts, it uses only this test's ports.
        let words = command.split(separator: " ").map(String.init)
        let own = ["store": member.arguments, "apiserver": apiServer][words[0]] ?? [words[0]]
        let process = try Peers.martlet!.start(own + words.dropFirst(), directory: folder.path)
        #expect(process.waitUntilExit(seconds: 15), "\(command)")
        #expect(process.status != 0 && process.errors.contains(reason), "\(command): \(process.errors)")
      }
      let emptied = ["apiserver", "--etcd-servers=https://127.0.0.1:1", "--etcd-cafile=/dev/null", "--secure-port=0"]
      let process = try Peers.martlet!.start(emptied, directory: folder.path)
      #expect(process.waitUntilExit(seconds: 15) && process.errors.contains("/dev/null is empty"), "\(process.errors)")
    }

    @Test("ETCDCTL_INSECURE_TRANSPORT=false keeps ctl from sending in the clear")
    func insecureTransport() throws {
      let store = try StoreCluster()
      for (value, isSent) in [("false", false), ("true", true)] {
        let outcome = try Peers.martlet!.run(
          ["ctl", "--endpoints", store.endpoints, "--command-timeout", isSent ? "20s" : "1s", "put", "a", "b"],
          environment: ["ETCDCTL_INSECURE_TRANSPORT": value])
        #expect((outcome.status == 0) == isSent, "\(outcome.errors)")
      }
    }

    @Test("Control characters in the log stay text")
    func logLines() throws {
      let member = try Lone()
      let process = try Peers.martlet!.start(member.arguments, environment: ["ETCD_A\r\nb\u{1B}[2J": "1"])
      defer { process.kill() }
      let isEscaped = waitUntil(seconds: 15) { process.errors.contains(#"ETCD_A\r\nb\u{1B}[2J"#) }
      #expect(isEscaped, "\(process.errors)")
    }
  }
}
