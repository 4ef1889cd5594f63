import CLinux
import EtcdMessages
import EtcdTransport
import Foundation
import HTTP1Client
import Linux
import Primitives
import TransportSecurity

/// A real etcd on this machine for one benchmark: default flags, free ports, fresh data.
///
/// The data lies in the working directory, as `martlet up`'s does by default: `/tmp` may be memory, where a sync costs
/// nothing.
final class TemporaryEtcd {
  /// Runs a member until standard input ends, which it does however this process ends, and then removes its data.
  private static let wrapper: String = #""$@" >"$0/log" 2>&1 & read -r _; kill -9 $!; wait; rm -rf "$0""#
  /// Below the ports that the kernel gives to outgoing connections, and below node ports.
  private static let ports: Range<Int> = 23_000..<30_000
  private static let startTimeout: Duration = .seconds(30)

  private var members: [(port: Int, folder: String, process: pid_t)] = []
  /// The pipe that is the wrappers' standard input.
  private var lifeline: [CInt] = [-1, -1]

  /// Nil where clients use no TLS.
  private var tls: HTTP2Transport.TLS?

  /// The path of etcd.
  static func program() throws(StartFailure) -> String {
    let remedy = "install one (apt-get install etcd-server), or give --etcd-endpoints"
    guard let path = Executable.find("etcd") else { throw StartFailure("there is no etcd on the PATH; \(remedy)") }
    guard URL(fileURLWithPath: path).resolvingSymlinksInPath().path != Executable.ownPath else {
      throw StartFailure("\(path) is a link to martlet, not a real etcd; \(remedy)")
    }
    return path
  }

  init(_ program: String, like store: BenchTarget) throws {
    let count: Int = store.memberCount
    let free = Array(Self.ports.shuffled().lazy.filter { LoopbackSocket.isFree($0) }.prefix(2 * count))
    guard free.count == 2 * count, clinux_pipe_for_input(&lifeline) == 0 else {
      throw StartFailure("etcd can't be started: no free ports or file descriptors")
    }
    let urls: [String] = free.enumerated().map { place, port in
      "\((place < count ? store.usesTLS : store.securesPeers) ? "https" : "http")://127.0.0.1:\(port)"
    }
    var tlsFlags: [String] = []
    let cluster = (0..<count).map { "m\($0)=\(urls[count + $0])" }.joined(separator: ",")
    for index in 0..<count {
      let folder = "\(FileManager.default.currentDirectoryPath)/martlet-bench-etcd-\(getpid())-\(index)"
      guard mkdir(folder, 0o700) == 0 else {
        throw StartFailure("cannot create \(folder) for etcd's data: \(String(cString: strerror(errno)))")
      }
      if index == 0 { tlsFlags = try secure(like: store, in: folder) }
      var child = ChildProcess(
        "/bin/sh",
        [
          "-c", Self.wrapper, folder, program, "--name", "m\(index)", "--data-dir", "\(folder)/data",
          "--listen-client-urls", urls[index], "--advertise-client-urls", urls[index],
          "--listen-peer-urls", urls[count + index], "--initial-advertise-peer-urls", urls[count + index],
          "--initial-cluster", cluster,
        ] + tlsFlags)
      // No ETCD_ variable of the user's reaches the members.
      child.environment = ["PATH=/usr/bin:/bin"]
      child.input = lifeline[0]
      child.hasOwnProcessGroup = true
      members.append((free[index], folder, try child.spawn()))
    }
  }

  /// Makes one certificate for members and clients, and returns etcd's flags for the ports that use TLS.
  private func secure(like store: BenchTarget, in folder: String) throws -> [String] {
    let (certificate, key) = try SelfSignedCertificate.files(in: folder, hosts: ["127.0.0.1"], years: 1)
    if store.usesTLS {
      let text = try String(contentsOfFile: certificate, encoding: .utf8)
      tls = HTTP2Transport.TLS(roots: text, certificate: text, key: try String(contentsOfFile: key, encoding: .utf8))
    }
    return ((store.usesTLS ? ["--"] : []) + (store.securesPeers ? ["--peer-"] : [])).flatMap { prefix in
      ["cert-file=\(certificate)", "key-file=\(key)", "trusted-ca-file=\(certificate)", "client-cert-auth"].map {
        prefix + $0
      }
    }
  }

  private func settings(ports: [Int]) -> MessageClient.Settings {
    var settings = MessageClient.Settings(
      endpoints: ports.map { .init(host: "127.0.0.1", port: $0, isSecure: tls != nil) })
    settings.tls = tls ?? settings.tls
    return settings
  }

  /// Waits until every member is healthy, and returns how to reach them.
  func healthySettings() async throws -> MessageClient.Settings {
    let deadline = ContinuousClock.now + Self.startTimeout
    for member in members {
      while (try? await BenchTarget(settings(ports: [member.port])).isEmpty()) != true {
        guard ContinuousClock.now < deadline else {
          let log = (try? String(contentsOfFile: "\(member.folder)/log", encoding: .utf8)) ?? ""
          throw StartFailure("etcd didn't become healthy; its last line: \(log.split(separator: "\n").last ?? "none")")
        }
        try await Task.sleep(for: .milliseconds(100))
      }
    }
    return settings(ports: members.map(\.port))
  }

  /// Ends the members, and waits until their data is gone.
  func stop() {
    for end in lifeline { close(end) }
    for member in members { ChildProcess.wait(for: member.process) }
  }
}
