import Foundation
import TestKit
import Testing

extension StoreConformance {
  /// Every flag of etcd's is in the table of `Docs/Reference/EtcdCompatibility.md`, and the binary does with it what that says.
  @Suite(.serialized, .needs("etcdctl")) struct Flags {
    struct Row {
      var name: String
      /// What follows the flag's name; empty for nothing.
      var example: String
      var isTaken: Bool
      /// Whether the row says that the flag does what etcd's does.
      var isSame: Bool
    }

    /// The rows of the table: flags with examples of their values, and "taken", "without effect" or "refused".
    static let rows: [Row] = {
      let text = try? String(
        contentsOfFile: "\(Peers.repository)/Docs/Reference/EtcdCompatibility.md", encoding: .utf8)
      return (text ?? "").split(separator: "\n").flatMap { line -> [Row] in
        guard line.hasPrefix("| `--") else { return [] }
        let cells = line.split(separator: "|").map { cell in
          String(cell.drop { $0 == " " }.reversed().drop { $0 == " " }.reversed())
        }
        guard cells.count >= 3, ["taken", "without effect", "refused"].contains(cells[1]) else {
          return []
        }
        return cells[0].matches(of: /`--([^`=]+)([^`]*)`/).map {
          Row(
            name: String($0.1), example: String($0.2), isTaken: cells[1] != "refused",
            isSame: cells[2].hasPrefix("same"))
        }
      }
    }()

    /// A mistake that is noticed after the flags have been looked at, so that nothing starts.
    static let mistake = "--heartbeat-interval=0"

    @Test("Each flag of the table is taken, or refused with a reason", arguments: ["-", "--"])
    func theTableIsTrue(dashes: String) throws {
      #expect(Self.rows.count > 100)
      let folder = TestFolder()
      func errors(_ rows: [Row]) throws -> String {
        let outcome = try Peers.martlet!.run(
          ["store", Self.mistake, "--data-dir", "\(folder.path)/data"]
            + rows.map { "\(dashes)\($0.name)\($0.example)" }, seconds: 10)
        #expect(outcome.status == 2, "\(rows.map(\.name)): \(outcome.errors)")
        return outcome.errors
      }
      let taken = "--heartbeat-interval must be"
      // Many at a time, since a start takes its time. Examples may contradict each other: then each is tried alone.
      let rows = Self.rows.filter { $0.isTaken && $0.name != "heartbeat-interval" }
      for remainder in 0..<8 {
        let group = rows.enumerated().filter { $0.offset % 8 == remainder }.map(\.element)
        if try errors(group).contains(taken) { continue }
        for row in group { #expect(try errors([row]).contains(taken), "\(row.name)") }
      }
      for row in Self.rows where !row.isTaken {
        let text = try errors([row])
        #expect(text.contains("--\(row.name)") && text.contains("does not apply: "), "\(row.name): \(text)")
      }
    }

    @Test("Each flag that the real etcd knows is in the table", .needs("etcd"))
    func theTableIsComplete() throws {
      let help = try Peers.etcd!.run(["--help"], seconds: 10)
      let names = Set(Self.rows.map(\.name))
      var seen = 0
      for line in (help.output + help.errors).split(separator: "\n") {
        let word = line.drop { $0 == " " }
        guard word.hasPrefix("--") else { continue }
        let name = String(word.dropFirst(2).prefix { $0.isLetter || $0.isNumber || $0 == "-" })
        seen += 1
        let isListed =
          names.contains(name)
          || (name.hasPrefix("experimental-")
            && names.contains(String(name.dropFirst("experimental-".count))))
        #expect(isListed || name == "config-file" || name == "version", "--\(name)")
      }
      #expect(seen > 80)
    }

    @Test("What kubeadm gives etcd starts a member")
    func kubeadm() throws {
      let folder = TestFolder()
      let (client, peer, metrics) = (
        try Loopback.freePort(), try Loopback.freePort(), try Loopback.freePort()
      )
      let process = try Peers.martlet!.start([
        "store", "--advertise-client-urls=http://127.0.0.1:\(client)", "--client-cert-auth=F",
        "--data-dir=\(folder.path)/etcd", "--experimental-initial-corrupt-check=true",
        "--experimental-watch-progress-notify-interval=5s",
        "--initial-advertise-peer-urls=http://127.0.0.1:\(peer)",
        "--initial-cluster=master=http://127.0.0.1:\(peer)",
        "--listen-client-urls=http://127.0.0.1:\(client)",
        "--listen-metrics-urls=http://127.0.0.1:\(metrics)",
        "--listen-peer-urls=http://127.0.0.1:\(peer)", "--name=master",
        "--peer-client-cert-auth=0", "--snapshot-count=10000", "--feature-gates=InitialCorruptCheck=true",
        "--logger=zap", "--log-outputs=stderr", "--enable-pprof=false", "--pre-vote", "--max-wals", "5",
      ])
      defer { process.kill() }
      #expect(
        waitUntil(seconds: 15) {
          Loopback.get(port: metrics, path: "/health")?.contains(#""health":"true""#) == true
        }, "\(process.errors)")
      #expect(process.errors.contains("given without effect: "))
      #expect(process.errors.contains("--initial-corrupt-check: members compare their states"))
    }

    @Test("Go's booleans, and what is none")
    func booleans() throws {
      for (value, expected) in [
        ("T", "heartbeat"), ("1", "heartbeat"), ("False", "heartbeat"), ("yes", "must be true or false"),
      ] {
        let outcome = try Peers.martlet!.run(
          ["store", Self.mistake, "--strict-reconfig-check=\(value)"], seconds: 10)
        #expect(outcome.status == 2)
        #expect(outcome.errors.contains(expected), "\(value): \(outcome.errors)")
      }
    }

    @Test(
      "Nothing is the default, as with a script's variable that isn't set; levels are written as one likes",
      arguments: [
        "--data-dir=", "--log-level=", "--log-level=INFO", "--log-level=dpanic", "--initial-cluster-token=",
        "--metrics=",
      ])
    func defaultsAndLevels(flag: String) throws {
      // The request's size is looked at behind the level.
      let outcome = try Peers.martlet!.run(["store", flag, "--max-request-bytes=0"], seconds: 10)
      #expect(outcome.errors.contains("--max-request-bytes must be"), "\(outcome.errors)")
    }

    @Test("Clients come over a unix socket, and HTTP has a port of its own")
    func socketsAndHTTP() throws {
      let folder = TestFolder()
      let (client, peer, http) = (
        try Loopback.freePort(), try Loopback.freePort(), try Loopback.freePort()
      )
      let socket = "\(folder.path)/store.sock"
      let process = try Peers.martlet!.start([
        "store", "--data-dir=\(folder.path)/data",
        "--listen-client-urls=http://127.0.0.1:\(client),unix://\(socket)",
        "--advertise-client-urls=http://127.0.0.1:\(client)",
        "--listen-client-http-urls=http://127.0.0.1:\(http)",
        "--listen-peer-urls=http://127.0.0.1:\(peer)",
        "--initial-advertise-peer-urls=http://127.0.0.1:\(peer)",
        "--initial-cluster=default=http://127.0.0.1:\(peer)",
      ])
      defer { process.kill() }
      #expect(
        waitUntil(seconds: 15) {
          Loopback.get(port: http, path: "/health")?.contains(#""health":"true""#) == true
        }, "\(process.errors)")
      #expect(Loopback.get(port: client, path: "/health")?.contains("HTTP/1.1 200") != true)
      let range = Loopback.get(port: http, path: "/v3/kv/range")
      #expect(range?.hasPrefix("HTTP/1.1 405") == true, "the gateway is there: \(range ?? "nothing")")
      let etcdctl = try #require(Peers.etcdctl)
      for endpoint in ["unix://\(socket)", "127.0.0.1:\(client)"] {
        let outcome = try etcdctl.run(
          ["--endpoints", endpoint, "put", "a", "b"], environment: ["ETCDCTL_API": "3"], seconds: 10)
        #expect(outcome.output == "OK\n", "\(endpoint): \(outcome.errors)")
      }
    }
  }
}
