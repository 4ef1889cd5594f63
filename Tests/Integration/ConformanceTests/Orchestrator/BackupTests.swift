import Foundation
import TestKit
import Testing

#if canImport(Glibc)
  import Glibc
#endif

/// `martlet snapshot`, with real processes.
@Suite(.serialized, .needs("martlet"))
struct BackupTests {
  @Test("One file brings a cluster back on a fresh machine, and old credentials work", .needs("kubectl"))
  func freshMachine() throws {
    let world = try BackupWorld()
    var up = try world.up("old", storePorts: "38201")
    try world.kubectl("create", "secret", "generic", "kept", "--from-literal=a=b")
    let token = try world.kubectl("create", "token", "default", "--namespace=default", patient: true)
      .trimmingCharacters(in: .newlines)
    let file = world.path("with: space.tar")
    try world.succeeds("snapshot", "save", file, "--data-dir", world.path("old"), "--endpoints", world.store)
    try world.kubectl("create", "secret", "generic", "later", "--from-literal=a=b")
    #expect(try FileManager.default.attributesOfItem(atPath: file)[.posixPermissions] as? Int == 0o600)
    try world.refuses("is running", "snapshot", "restore", file, "--data-dir", world.path("old"))
    try world.stop(up)

    let ports = "38201,38211"
    try world.succeeds("snapshot", "restore", file, "--data-dir", world.path("new"), "--store-ports", ports)
    // The controllers would take 15 s more, until the leases of the old ones have run out.
    up = try world.up("new", storePorts: ports, until: "API server")
    #expect(try world.kubectl("get", "secrets", "-o", "name") == "secret/kept\n")
    let list = try world.kubectl("get", "--raw", "/api/v1/namespaces/default/secrets")
    let revision = try #require(list.firstMatch(of: /"resourceVersion":"(\d+)"/)?.1)
    #expect((Int(revision) ?? 0) > 1_000_000_000)
    let review = world.path("review.json")
    try #"{"apiVersion":"authentication.k8s.io/v1","kind":"TokenReview","spec":{"token":"\#(token)"}}"#
      .write(toFile: review, atomically: false, encoding: .utf8)
    let answer = try world.kubectl("create", "--raw", "/apis/authentication.k8s.io/v1/tokenreviews", "-f", review)
    #expect(answer.contains("system:serviceaccount:default:default"))
    try world.stop(up)
  }

  @Test("Retention keeps the newest sound snapshots, manual ones, others' ones, and all while saving fails")
  func retention() throws {
    let world = try BackupWorld()
    let store = try world.startStore()
    let data = world.path("data")
    let folder = world.path("elsewhere")
    try world.succeeds("snapshot", "save", "--data-dir", data, "--dir", folder)
    func names() throws -> [String] { try FileManager.default.contentsOfDirectory(atPath: folder).sorted() }
    let manual = try #require(try names().first)
    // A snapshot of the far future is always the newest; a damaged one must not count.
    let damaged = "etcd-snapshot-a-9000000000.tar"
    // The last is from a lost cluster on a machine of the same name.
    let others = ["etcd-snapshot-a-1-5.tar", "etcd-snapshot-b-5.tar", "etcd-snapshot-a-5.tar"]
    for name in others {
      try FileManager.default.copyItem(atPath: "\(folder)/\(manual)", toPath: "\(folder)/\(name)")
    }
    try world.write("elsewhere/\(damaged)", "rot")
    try world.write("elsewhere/.martlet-partial-dead/lock", "")

    let schedule = try world.network.start(
      Peers.martlet!,
      [
        "snapshot", "schedule", "--data-dir", data, "--dir", folder, "--node-name=a", "--cron=@every 1s",
        "--retention=2",
      ])
    try #require(waitUntil(seconds: 30) { schedule.errors.contains("removed") }, "\(schedule.errors)")
    store.kill()
    try #require(waitUntil(seconds: 30) { schedule.errors.contains("no member of the store") }, "\(schedule.errors)")
    try world.stop(schedule)

    let fixed = others + [damaged, manual]
    let scheduled = try names().filter { !fixed.contains($0) }
    #expect(try Set(fixed).isSubset(of: names()))
    #expect(scheduled.count == 2, "\(scheduled)")
    // `snapshot list` finds the folder without a flag that names it.
    let json = try world.succeeds("snapshot", "list", "--data-dir", data, "-o", "json")
    let rows = try #require(JSONSerialization.jsonObject(with: Data(json.utf8)) as? [[String: Any]])
    #expect(rows.count == 7)
    #expect(rows.filter { $0["error"] != nil }.map { $0["name"] as? String } == [damaged])
  }

  @Test("A bad file changes nothing; a good one moves the old things aside")
  func usedMachine() throws {
    let world = try BackupWorld()
    let store = try world.startStore()
    try world.succeeds("snapshot", "save", world.path("good"), "--data-dir", world.path("data"))
    try world.succeeds("ctl", "snapshot", "save", world.path("bare"), "--endpoints", world.store)
    store.kill()
    let good = try Data(contentsOf: URL(filePath: world.path("good")))
    let bare = try Data(contentsOf: URL(filePath: world.path("bare")))
    func flipped(_ data: Data, at offset: Int) -> Data {
      var data = data
      data[offset] ^= 1
      return data
    }
    let key = try #require(good.range(of: Data("text of ca.key".utf8))).lowerBound
    let format = try #require(good.range(of: Data(#""format" : 1"#.utf8))).upperBound - 1
    let database = try #require(good.range(of: Data([0xED, 0xDA, 0x0C, 0xED]))).lowerBound
    var newer = good
    newer[format] = UInt8(ascii: "2")
    let bad: [(Data, String)] = [
      (Data(), "is empty"), (Data(repeating: 65, count: 4_096), "not a snapshot"), (newer, "newer release"),
      (good.prefix(database + 5_000), "truncated"), (flipped(good, at: key), "SHA-256 of pki/ca.key"),
      (flipped(good, at: database + 5_000), "SHA-256 of store.db"), (flipped(bare, at: 9_000), "is damaged"),
      (bare.prefix(8_192), "truncated"), (bare, "lacks the cluster's keys"),
    ]
    for (content, reason) in bad {
      try content.write(to: URL(filePath: world.path("bad")))
      try world.refuses(reason, "snapshot", "restore", world.path("bad"), "--data-dir", world.path("used"))
      #expect(!FileManager.default.fileExists(atPath: world.path("used")))
    }

    try world.write("used/store/m7/old", "old store")
    try world.write("used/pki/ca.key", "old key")
    for name in ["pki/node-a.crt", "node-a.kubeconfig", "node-mine.kubeconfig"] {
      try world.write("used/" + name, name)
    }
    try world.write("used/machine.json", #"{"nodes":["a"],"store":{"member":"m7"}}"#)
    let flags = ["--data-dir", world.path("used"), "--store-ports", "38201"]
    let said = try world.succeeds(["snapshot", "restore", world.path("good")] + flags)
    let aside = "used/" + String(try #require(said.firstMatch(of: /before-restore-\d+/)).0)
    #expect(try world.read("\(aside)/store/m7/old") == "old store")
    #expect(try world.read("\(aside)/pki/ca.key") == "old key")
    #expect(try world.read("\(aside)/node-a.kubeconfig") == "node-a.kubeconfig")
    #expect(try world.read("used/node-mine.kubeconfig") == "node-mine.kubeconfig")
    #expect(try world.read("\(aside)/machine.json").contains("m7"))
    #expect(try world.read("used/machine.json").filter { !$0.isWhitespace } == #"{"nodes":["a"]}"#)
    // The data directory now has the keys, so a restore from a bare snapshot works.
    try world.succeeds(["snapshot", "restore", world.path("bare")] + flags)
    #expect(try world.read("used/pki/ca.key") == "text of ca.key")
    #expect(try FileManager.default.contentsOfDirectory(atPath: world.path("used/store")) == ["m1"])
  }

  @Test("A backup of a released build is restored, with its encrypted Secret", arguments: ReleasedData.withBackup)
  func releasedBackup(_ data: ReleasedData) throws { try restoreSample([data.path + "/backup.tar.gz"]) }

  @Test("An encrypted backup that a released build uploaded is restored", arguments: ReleasedData.withUploads)
  func releasedUpload(_ data: ReleasedData) throws { try restoreSample(data.upload("cluster.tar.enc")) }

  @Test("An archive of a released build is restored to a time and to a revision", arguments: ReleasedData.withArchive)
  func releasedArchive(_ data: ReleasedData) throws {
    let folder = try data.unpack("archive.tar.xz")
    defer { withExtendedLifetime(folder) {} }
    let moment = try JSONDecoder().decode([String: String].self, from: data.read("archive.json"))
    let (time, revision) = try (#require(moment["time"]), #require(moment["revision"]))
    try restoreSample(["--dir", folder.path, "--to-time", time]) { world throws in
      func ctl(_ words: String...) throws -> String { try world.succeeds(["ctl", "--endpoints", world.store] + words) }
      #expect(try ctl("get", "greeting") == "greeting\nhello\n")
      #expect(try ctl("get", "leased", "-w", "json").contains(#""lease":"#))
      #expect(try ctl("user", "list") == "reader\n")
    }
    let restore = ["util", "snapshot", "restore", "--dir", folder.path, "--data-dir", folder.path + "/member"]
    #expect(try BackupWorld().succeeds(restore + ["--to-revision", revision]).contains("up to revision \(revision)."))
  }

  @Test(
    "A released snapshot directory is restored to a time before its last changes",
    arguments: ["b1309c0", "321fb03", "2c2186b"].map(ReleasedData.init))
  func releasedSnapshotDirectory(data: ReleasedData) throws {
    let folder = try data.unpack("archive.tar.xz")
    defer { withExtendedLifetime(folder) {} }
    let time = String(decoding: try data.read("archive-moment.txt").dropLast(), as: UTF8.self)
    try restoreSample(["--dir", folder.path + "/snapshots", "--to-time", time])
  }

  private func restoreSample(_ source: [String], check: (BackupWorld) throws -> Void = { _ in }) throws {
    let world = try BackupWorld()
    try world.succeeds(["snapshot", "restore", "--data-dir", world.path("old"), "--store-ports", "38201"] + source)
    let up = try world.up("old", storePorts: "38201", until: "API server")
    let password = try world.kubectl("get", "secret", "kept", "-o", "jsonpath={.data.password}")
    #expect(Data(base64Encoded: password) == Data("sample-only".utf8))
    #expect(try world.kubectl("get", "configmap", "kept", "-o", "jsonpath={.data.colour}") == "red")
    try check(world)
    try world.stop(up)
  }

  @Test(arguments: [
    ("--cron=daily", "is not a schedule"), ("--cron=0 0 30 2 *", "never"), ("--retention=-1", "negative"),
  ])
  func badSchedules(flag: String, reason: String) throws {
    let outcome = try Peers.martlet!.run(["snapshot", "schedule", "--endpoints=http://127.0.0.1:1", flag])
    #expect(outcome.status == 2 && outcome.errors.contains(reason), "\(outcome.errors)")
  }
}

/// A folder and a network for one test.
private struct BackupWorld {
  let network: PrivateNetwork
  let store = "http://127.0.0.1:38201"
  private let folder = TestFolder()

  init() throws { network = try PrivateNetwork() }

  func path(_ name: String) -> String { "\(folder.path)/\(name)" }
  func read(_ name: String) throws -> String { try String(contentsOfFile: path(name), encoding: .utf8) }

  func write(_ name: String, _ text: String) throws {
    let file = URL(filePath: path(name))
    try FileManager.default.createDirectory(at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
    try text.write(to: file, atomically: false, encoding: .utf8)
  }

  @discardableResult
  func succeeds(_ arguments: String...) throws -> String { try succeeds(arguments) }

  @discardableResult
  func succeeds(_ arguments: [String]) throws -> String {
    let outcome = try network.run(Peers.martlet!, arguments, seconds: 60)
    try #require(outcome.status == 0, "\(arguments): \(outcome.errors)")
    return outcome.output
  }

  func refuses(_ reason: String, _ arguments: String...) throws {
    let outcome = try network.run(Peers.martlet!, arguments)
    #expect(outcome.status == 1 && outcome.errors.contains(reason), "\(reason): \(outcome.errors)")
  }

  /// Starts a standalone store, and writes a control-plane machine's other files to `data`.
  func startStore() throws -> RunningProgram {
    for name in ["ca.crt", "ca.key", "sa.key"] { try write("data/pki/\(name)", "text of \(name)") }
    try write("data/store-endpoints", store + "\n")
    let member = try network.start(
      Peers.martlet!,
      [
        "store", "--data-dir", path("member"), "--listen-client-urls", store, "--advertise-client-urls", store,
        "--listen-peer-urls", "http://127.0.0.1:38202", "--unsafe-no-fsync",
      ])
    try #require(waitUntil(seconds: 30) { member.errors.contains("ready to serve") }, "\(member.errors)")
    return member
  }

  func up(_ name: String, storePorts: String, until text: String = "The cluster is ready") throws -> RunningProgram {
    let up = try network.start(
      Peers.martlet!,
      [
        "up", "--no-node", "--data-dir", path(name), "--store-ports", storePorts, "--api-port", "38243",
        "--extra-config", "store.unsafe-no-fsync=true",
      ])
    let isReady = waitUntil(seconds: 60) { up.output.contains(text) || !up.isRunning }
    try #require(isReady && up.isRunning, "\(up.output)\(up.errors)")
    return up
  }

  func stop(_ program: RunningProgram) throws {
    program.signal(SIGTERM)
    try #require(program.waitUntilExit(seconds: 30) && program.status == 0, "\(program.errors)")
  }

  /// Runs kubectl, always with the first cluster's credentials.
  @discardableResult
  func kubectl(_ arguments: String..., patient: Bool = false) throws -> String {
    var outcome: Program.Outcome?
    _ = try waitUntil(seconds: patient ? 20 : 0, every: 0.2) {
      outcome = try network.run(
        Peers.kubectl!, arguments, environment: ["KUBECONFIG": path("old/kubeconfig"), "HOME": folder.path])
      return outcome?.status == 0
    }
    let last = try #require(outcome)
    try #require(last.status == 0, "\(arguments): \(last.errors)")
    return last.output
  }
}
