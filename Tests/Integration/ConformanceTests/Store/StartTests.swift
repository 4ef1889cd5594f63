import Foundation
import TestKit
import Testing

#if canImport(Glibc)
  import Glibc
#endif

extension StoreConformance {
  /// What keeps a member from starting is said in one line.
  @Suite(.serialized) struct Start {
    /// A mistake in the flags ends with status 2, before anything is touched.
    @Test(arguments: [
      ["--no-such-flag"], ["--name"], ["--name="], ["stray"], ["--heartbeat-interval=often"],
      ["--election-timeout", "100"], ["--listen-client-urls", "localhost:2379"],
      ["--listen-client-urls", "https://127.0.0.1:2379"],
      ["--listen-peer-urls=http://127.0.0.1:99999"], ["--initial-cluster", "default"],
      ["--initial-cluster", "other=http://127.0.0.1:2380"], ["--initial-cluster-state=old"],
      ["--log-level", "loud"], ["--max-txn-ops", "0"], ["--max-request-bytes", "1e6"],
      ["--quota-backend-bytes", "99999999999999999999"],
    ])
    func flags(arguments: [String]) throws {
      let folder = TestFolder()
      let data = "\(folder.path)/data"
      let outcome = try martlet.run(["store", "--data-dir", data] + arguments, seconds: 10)
      #expect(outcome.status == 2)
      #expect(outcome.errors.hasPrefix("martlet: "))
      #expect(outcome.errors.split(separator: "\n").count == 1, "\(outcome.errors)")
      #expect(!FileManager.default.fileExists(atPath: data))
    }

    /// It is copied to machines that have no Swift.
    @Test func needsNoRuntime() throws {
      let libraries = try Program(path: "/usr/bin/ldd").run([martlet.path]).output
      #expect(libraries.contains("libc.so"))
      #expect(!libraries.contains("swift") && !libraries.contains("Foundation"), "\(libraries)")
    }

    /// Every flag is read from the environment too, and the command line wins; dashes and `=` are free.
    @Test func environmentAndForms() throws {
      let member = try Lone()
      let environment = [
        "ETCD_NAME": "by-environment", "ETCD_DATA_DIR": member.data,
        "ETCD_LISTEN_CLIENT_URLS": member.client, "ETCD_LISTEN_PEER_URLS": member.peer,
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": member.peer, "ETCD_LOG_LEVEL": "loud",
      ]
      let process = try martlet.start(
        ["store", "-log-level=warn"], environment: environment)
      #expect(member.isHealthy())
      process.signal(SIGTERM)
      #expect(process.waitUntilExit(seconds: 10))
      #expect(process.status == 0)
      #expect(FileManager.default.fileExists(atPath: "\(member.data)/wal"))
    }

    /// By etcd's line in the log, for which test suites wait, and by a word to systemd, if that started it.
    @Test func saysThatItIsReady() throws {
      let member = try Lone()
      let folder = TestFolder()
      let socket = try NotifySocket(path: "\(folder.path)/notify")
      let process = try martlet.start(
        member.arguments + ["--log-level=info"], environment: ["NOTIFY_SOCKET": "\(folder.path)/notify"])
      #expect(socket.receive(seconds: 15) == "READY=1")
      #expect(process.errors.contains("ready to serve client requests"), "\(process.errors)")
      #expect(member.isHealthy())
      process.kill()
    }

    @Test("SIGTERM right after the word to systemd stops a member in order")
    func stopsRightAfterReady() throws {
      let member = try Lone()
      let folder = TestFolder()
      let socket = try NotifySocket(path: "\(folder.path)/notify")
      for _ in 0..<5 {
        let process = try martlet.start(member.arguments, environment: ["NOTIFY_SOCKET": "\(folder.path)/notify"])
        #expect(socket.receive(seconds: 30) == "READY=1")
        process.signal(SIGTERM)
        try #require(process.waitUntilExit(seconds: 10), "the signal was lost")
        #expect(process.status == 0, "\(process.errors)")
      }
    }

    /// Containers ask for it.
    @Test func theLogGoesToStandardOutput() throws {
      let member = try Lone()
      let process = try martlet.start(
        member.arguments + ["--log-level=info"], environment: ["ETCD_LOG_OUTPUTS": "stdout"])
      #expect(member.isHealthy())
      #expect(process.output.contains("starting a new member"), "\(process.errors)")
      process.kill()
    }

    /// Kubernetes' envtest starts an etcd with just these flags, and lets the system choose a port for members.
    @Test func asEnvtestStartsIt() throws {
      let member = try Lone()
      let process = try martlet.start([
        "store", "--advertise-client-urls=\(member.client)", "--data-dir=\(member.data)",
        "--listen-client-urls=\(member.client)", "--listen-peer-urls=http://localhost:0",
      ])
      #expect(member.isHealthy(), "\(process.errors)")
      process.signal(SIGTERM)
      #expect(process.waitUntilExit(seconds: 10))
      #expect(process.status == 0)
    }

    @Test func itsVersionIsToldInEtcdsWords() throws {
      let outcome = try martlet.run(["store", "--version"], seconds: 10)
      #expect(outcome.status == 0)
      #expect(outcome.output.hasPrefix("etcd Version: 3."), "\(outcome.output)")
    }

    /// Links by the names of etcd's programs, and of Kubernetes' API server, do what those do.
    @Test func underTheNamesOfEtcdsPrograms() throws {
      let folder = TestFolder()
      func run(_ name: String, _ arguments: [String]) throws -> Program.Outcome {
        let link = "\(folder.path)/\(name)"
        if !FileManager.default.fileExists(atPath: link) {
          try FileManager.default.createSymbolicLink(atPath: link, withDestinationPath: martlet.path)
        }
        return try Program(path: link).run(arguments, seconds: 10)
      }
      #expect(try run("etcd", ["--version"]).output.hasPrefix("etcd Version: 3."))
      let proxy = try run("etcd", ["grpc-proxy", "start", "--endpoints=127.0.0.1:1"])
      #expect(proxy.status == 2 && proxy.errors.hasPrefix("martlet: 'grpc-proxy' is not included"), "\(proxy.errors)")
      #expect(try run("etcdctl", ["version"]).output.hasPrefix("etcdctl version: 3."))
      #expect(try run("etcdutl", ["snapshot", "--help"]).output.contains("restore"))
      #expect(try run("kube-apiserver", ["--help"]).output.contains("--etcd-servers"))
    }

    @Test func aDataDirectoryInUse() throws {
      let member = try Lone()
      let process = try martlet.start(member.arguments)
      #expect(member.isHealthy())
      let other = try Lone(data: member.data)
      let outcome = try martlet.run(other.arguments, seconds: 10)
      expectFailure(outcome, naming: member.data)
      #expect(member.isHealthy(), "the one that runs is not disturbed")
      process.kill()
    }

    @Test func portsInUse() throws {
      let member = try Lone()
      let process = try martlet.start(member.arguments)
      #expect(member.isHealthy())
      let sameClient = try Lone(client: member.clientPort)
      expectFailure(try martlet.run(sameClient.arguments, seconds: 10), naming: "listen")
      let samePeer = try Lone(peer: member.peerPort)
      expectFailure(try martlet.run(samePeer.arguments, seconds: 10), naming: "listen")
      #expect(member.isHealthy())
      process.kill()
    }

    /// Operators bring the flags that found a cluster up to date when members were added, or leave them away.
    @Test(.needs("etcdctl")) func theDataSaysWhoAMemberIs() throws {
      let member = try Lone()
      let first = try martlet.start(member.arguments)
      #expect(member.isHealthy())
      try put(member, "kept")
      first.kill()
      let grown = member.arguments + ["--initial-cluster=default=\(member.peer),other=http://127.0.0.1:1"]
      let short = [
        "store", "--data-dir=\(member.data)", "--listen-peer-urls=\(member.peer)",
        "--listen-client-urls=\(member.client)", "--advertise-client-urls=\(member.client)",
      ]
      // As etcd, which looks at none of them any more.
      let foreign =
        member.arguments + ["--initial-cluster-token=another", "--initial-cluster=other=http://127.0.0.1:1"]
      for arguments in [grown, short, foreign] {
        let again = try martlet.start(arguments)
        #expect(member.isHealthy(), "\(again.errors)")
        let outcome = try Peers.etcdctl!.run(
          ["--endpoints", "127.0.0.1:\(member.clientPort)", "get", "kept", "--print-value-only"])
        #expect(outcome.output == "value\n", "\(outcome.errors)")
        again.kill()
      }
    }

    @Test func dataOfEtcd() throws {
      let folder = TestFolder()
      let member = try Lone(data: folder.path)
      try FileManager.default.createDirectory(
        atPath: "\(folder.path)/member/wal", withIntermediateDirectories: true)
      expectFailure(try martlet.run(member.arguments, seconds: 10), naming: "etcd")
    }

    @Test func aFileAsDataDirectory() throws {
      let folder = TestFolder()
      try "".write(toFile: "\(folder.path)/file", atomically: false, encoding: .utf8)
      let member = try Lone(data: "\(folder.path)/file")
      expectFailure(try martlet.run(member.arguments, seconds: 10), naming: "\(folder.path)/file")
    }

    /// A damaged byte with whole records behind it is no torn end: the member says where, and stops.
    @Test(.needs("etcdctl")) func aDamagedLog() throws {
      let member = try Lone()
      let process = try martlet.start(member.arguments)
      #expect(member.isHealthy())
      for index in 0..<10 { try put(member, "key-\(index)") }
      process.kill()
      let log = "\(member.data)/wal/0000000000000001.wal"
      let handle = try #require(FileHandle(forUpdatingAtPath: log))
      let start = try #require(try handle.read(upToCount: 1 << 16))
      let key = try #require(start.range(of: Data("key-4".utf8)))
      try handle.seek(toOffset: UInt64(key.lowerBound))
      try handle.write(contentsOf: Data("KEY".utf8))
      try handle.close()
      let outcome = try martlet.run(member.arguments, seconds: 10)
      expectFailure(outcome, naming: log)
      #expect(outcome.errors.contains("at byte "), "\(outcome.errors)")
      #expect(outcome.errors.contains("'martlet util repair --data-dir \(member.data) --endpoints OTHERS'"))
    }

    /// The snapshot before the newest is kept, with the log behind it, for just this case.
    @Test(.needs("etcdctl")) func aDamagedSnapshot() throws {
      let member = try Lone()
      let arguments = member.arguments + ["--snapshot-count", "15"]
      let process = try martlet.start(arguments)
      #expect(member.isHealthy())
      for index in 0..<50 { try put(member, "key-\(index)") }
      let folder = "\(member.data)/snap"
      var files: [String] = []
      // Another may just be being written, or removed.
      let isQuiet = try waitUntil(seconds: 20, every: 0.3) {
        let before = files
        files = try FileManager.default.contentsOfDirectory(atPath: folder).sorted()
        return files == before && files.count == 2
      }
      #expect(isQuiet, "\(files)")
      process.kill()
      let newest = "\(folder)/\(try #require(files.last))"
      var bytes = try #require(FileManager.default.contents(atPath: newest))
      bytes[bytes.count / 2] ^= 0xFF
      try bytes.write(to: URL(fileURLWithPath: newest))
      let again = try martlet.start(arguments)
      #expect(member.isHealthy())
      let outcome = try Peers.etcdctl!.run(
        ["--endpoints", "127.0.0.1:\(member.clientPort)", "get", "key", "--prefix", "--keys-only"])
      #expect(outcome.output.split(separator: "\n").count == 50)
      #expect(again.errors.contains(newest), "it says which file is damaged: \(again.errors)")
      again.kill()
    }

    private func put(_ member: Lone, _ key: String) throws {
      let outcome = try Peers.etcdctl!.run(
        ["--endpoints", "127.0.0.1:\(member.clientPort)", "put", key, "value"])
      #expect(outcome.output == "OK\n", "\(outcome.errors)")
    }

    private var martlet: Program { Peers.martlet! }

    /// Status 1, and one line that says what is the matter.
    private func expectFailure(_ outcome: Program.Outcome, naming text: String) {
      #expect(outcome.status == 1, "\(outcome.errors)")
      let complaint = outcome.errors.split(separator: "\n").filter { $0.hasPrefix("martlet: ") }
      #expect(complaint.count == 1 && complaint[0].contains(text), "\(outcome.errors)")
    }
  }
}

/// What systemd listens on for a unit of `Type=notify`.
private final class NotifySocket {
  private let handle: Int32

  init(path: String) throws {
    handle = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue), 0)
    var address = sockaddr_un()
    address.sun_family = sa_family_t(AF_UNIX)
    let name = Array(path.utf8)
    let capacity = MemoryLayout.size(ofValue: address.sun_path)
    guard name.count < capacity else { throw ProgramError("\(path) is too long for a socket") }
    withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: name) }
    let status = withUnsafePointer(to: &address) {
      $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        bind(handle, $0, socklen_t(MemoryLayout<sockaddr_un>.size))
      }
    }
    guard status == 0 else {
      throw ProgramError("cannot listen on \(path): \(String(cString: strerror(errno)))")
    }
  }

  deinit { close(handle) }

  /// The next message; nil if none comes in time.
  func receive(seconds: Int) -> String? {
    var limit = timeval(tv_sec: seconds, tv_usec: 0)
    setsockopt(handle, SOL_SOCKET, SO_RCVTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
    var buffer = [UInt8](repeating: 0, count: 256)
    let count = recv(handle, &buffer, 256, 0)
    return count >= 0 ? String(decoding: buffer.prefix(count), as: UTF8.self) : nil
  }
}
