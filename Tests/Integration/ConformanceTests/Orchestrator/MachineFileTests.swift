import Foundation
import TestKit
import Testing

/// The files that a machine keeps, and the flags of a join. No cluster starts: each command stops early.
@Suite(.needs("martlet"))
struct MachineFileTests {
  private static let strace: String = "/usr/bin/strace"
  /// Makes the keys and certificates, and then stops at a file that isn't there.
  private static let makeKeys: [String] = ["apiserver", "--encryption-provider-config", "none", "--data-dir"]

  @Test(
    "a key has mode 0600 from its first byte, and is synced with its directory before the next file is begun",
    .needs("strace"))
  func syncs() throws {
    let (martlet, folder) = (try #require(Peers.martlet), TestFolder())
    let tracing = ["-f", "-y", "-o", folder.path + "/calls", "-e", "trace=/^(fsync|rename|mkdir|open)", martlet.path]
    _ = try Program(path: Self.strace).run(tracing + Self.makeKeys + [folder.path + "/data"], seconds: 120)
    let calls = try String(contentsOfFile: folder.path + "/calls", encoding: .utf8).split(separator: "\n")
      .filter {
        $0.contains(folder.path) && (!$0.contains(" open") || $0.contains("O_CREAT")) && !$0.contains("resumed")
      }
    let steps = calls.map { call -> String in
      if call.contains(" open") { return call.contains("0600") ? "create" : "create for all" }
      if call.contains(" fsync") { return call.contains(".tmp>") ? "sync" : "sync-directory" }
      return call.contains(" mkdir") ? "mkdir" : "rename"
    }.joined(separator: " ")
    #expect(calls.contains { $0.contains("ca.key") })
    let rest = steps.replacingOccurrences(of: "create sync rename sync-directory", with: "")
      .replacingOccurrences(of: "mkdir sync-directory", with: "")
    #expect(rest.split(separator: " ").isEmpty, "\(steps)")
  }

  @Test("an emptied certificate is made again; an emptied key of the cluster is named, and not backed up")
  func emptiedFiles() throws {
    let (martlet, folder) = (try #require(Peers.martlet), TestFolder())
    func start() throws -> String { try martlet.run(Self.makeKeys + [folder.path]).errors }
    _ = try start()
    let pki = URL(filePath: folder.path + "/pki")
    try Data().write(to: pki.appending(path: "apiserver.key"))
    #expect(try start().contains("--encryption-provider-config none"))
    #expect(try !Data(contentsOf: pki.appending(path: "apiserver.key")).isEmpty)

    try Data(count: 200).write(to: pki.appending(path: "ca.key"))
    #expect(try start().contains("pki/ca.key is empty"))
    let saving = try martlet.run(["snapshot", "save", "--data-dir", folder.path, "--endpoints", "http://127.0.0.1:1"])
    #expect(saving.errors.contains("pki/ca.key is empty"), "\(saving.errors)")

    try Data().write(to: URL(filePath: folder.path + "/machine.json"))
    #expect(try martlet.run(["up", "--no-node", "--data-dir", folder.path]).errors.contains("machine.json is empty"))
  }

  @Test("no command takes whatever listens on the ports of a stopped data directory for its store")
  func stoppedDirectory() throws {
    let (martlet, folder) = (try #require(Peers.martlet), TestFolder())
    _ = try martlet.run(Self.makeKeys + [folder.path])
    try FileManager.default.createDirectory(atPath: folder.path + "/store/m1", withIntermediateDirectories: true)
    let kubeconfig = """
      {current-context: a, contexts: [{name: a, context: {cluster: a, user: a}}], users: [{name: a, user: {token: a}}],
       clusters: [{name: a, cluster: {server: "https://127.0.0.1:1"}}]}
      """
    let files = ["up.lock": "", "store/m1/LOCK": "", "store-endpoints": "http://127.0.0.1:1", "kubeconfig": kubeconfig]
    for (name, text) in files {
      try Data(text.utf8).write(to: URL(filePath: "\(folder.path)/\(name)"))
    }
    for command in ["snapshot save", "undelete namespace shop", "certificate rotate", "remove b", "status"] {
      let said = try martlet.run(command.components(separatedBy: " ") + ["--data-dir", folder.path])
      #expect(
        (said.errors + said.output).localizedCaseInsensitiveContains("no cluster is running in \(folder.path)"),
        "\(command): \(said)")
    }
  }

  @Test("a join command that can't work is refused with its cause, and without its secrets")
  func refusedFlags() throws {
    let (martlet, folder) = (try #require(Peers.martlet), TestFolder())
    try Data("\r\n".utf8).write(to: URL(filePath: folder.path + "/empty"))
    try Data("hush-hush\n".utf8).write(to: URL(filePath: folder.path + "/wrong"))
    let join = ["--join", "https://127.0.0.1:1", "--control-plane", "--no-node"]
    let cases: [([String], String)] = [
      (join + ["--token-file", folder.path + "/none"], "--token-file: cannot read"),
      (join + ["--token-file", folder.path + "/empty"], "must be a file that holds the value of --token"),
      (join + ["--token-file", folder.path + "/wrong"], "--token must be 6 letters"),
      (join + ["--certificate-key-file", folder.path + "/wrong"], "--certificate-key must be 64"),
      (join + ["--token", "hush", "--token-file", "file"], "not both"),
      (join, "--control-plane and --certificate-key must be given together"),
      (["--token-file", "file"], "need --join"),
      (["--node-name=-a"], "'-a' is not a valid node name"),
      (["--node-name", String(repeating: "a", count: 64)], "at most 63"),
    ]
    for (flags, cause) in cases {
      let outcome = try martlet.run(["up", "--data-dir", folder.path + "/data"] + flags)
      #expect(outcome.status != 0 && outcome.errors.contains(cause), "\(flags): \(outcome.errors)")
      #expect(!outcome.errors.contains("hush"))
    }
  }
}
