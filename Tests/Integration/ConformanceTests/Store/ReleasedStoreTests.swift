import Foundation
import TestKit
import Testing

#if canImport(Glibc)
  import Glibc
#endif

extension StoreConformance {
  /// The store that a released build left behind, opened with this one: keys with their revisions, history, leases and
  /// users are all there.
  @Suite(.serialized, .needs("xz", "etcdctl"))
  struct ReleasedStores {
    /// One test, since the archive takes longer to unpack than the members to start.
    @Test("The members go on together, each alone, and from a backup", arguments: ReleasedData.all + ReleasedData.moved)
    func opened(_ data: ReleasedData) throws {
      let store = try ReleasedStore(data)
      // Start each member as if the others were lost. One at a time: a lone member would report the others as removed.
      for name in ReleasedStore.names {
        try store.copy(name, to: "alone")
        let member = try store.start(name, ["--force-new-cluster", "--bump-revision=0"], directory: "alone")
        try store.compare(at: [ReleasedStore.endpoint(name)], "\(name) alone")
        #expect(
          try store.members(at: ReleasedStore.endpoint(name)) == store.expectedMembers.filter { $0.name == name })
        stop(member)
      }

      // By default a restore bumps the revision, so turn that off.
      let restored = try Peers.martlet!.run(
        [
          "util", "snapshot", "restore", "\(store.folder.path)/backup.db", "--bump-revision=0",
          "--mark-compacted=false",
        ]
          + store.identity(of: "m1", directory: "restored", cluster: ["m1"]))
      #expect(restored.status == 0, "\(restored.errors)")
      let member = try store.start("m1", directory: "restored", cluster: ["m1"])
      try store.compare(at: [ReleasedStore.endpoint("m1")], "backup")
      try store.use([ReleasedStore.endpoint("m1")], "backup")
      stop(member)

      // After a move, a unit may still name the etcd whose URL is now the member's own.
      let hasMoved = ReleasedData.moved.contains { $0.folder == data.folder }
      let members = try ReleasedStore.names.map { name in
        try store.start(name, hasMoved && name != "m3" ? ["--move-from=http://\(ReleasedStore.endpoint(name))"] : [])
      }
      let endpoints = ReleasedStore.names.map(ReleasedStore.endpoint)
      try store.compare(at: endpoints, "together")
      try store.use(endpoints, "together")
      #expect(try store.members(at: endpoints[0]) == store.expectedMembers)
      for member in members { stop(member) }
    }

    @Test("An encrypted snapshot from a bucket is restored", arguments: ReleasedData.withUploads)
    func uploaded(_ data: ReleasedData) throws {
      let store: ReleasedStore = try ReleasedStore(data)
      let command: [String] = ["util", "snapshot", "restore", "--bump-revision=0", "--mark-compacted=false"]
      let restored = try Peers.martlet!.run(
        command + data.upload("store.db.enc") + store.identity(of: "m1", directory: "restored", cluster: ["m1"]))
      try #require(restored.status == 0, "\(restored.errors)")
      let member: RunningProgram = try store.start("m1", directory: "restored", cluster: ["m1"])
      try store.compare(at: [ReleasedStore.endpoint("m1")], "upload")
      try store.use([ReleasedStore.endpoint("m1")], "upload")
      stop(member)
    }

    private func stop(_ member: RunningProgram) {
      member.signal(SIGTERM)
      #expect(member.waitUntilExit(seconds: 10) && member.status == 0, "\(member.errors)")
    }
  }
}

/// An unpacked store, in a private network where the ports that it was created with are free.
private final class ReleasedStore {
  static let names = ["m1", "m2", "m3"]
  static func endpoint(_ name: String) -> String { "127.0.0.1:\(38_000 + Int(name.dropFirst())!)" }
  private static func peer(_ name: String) -> String { "http://127.0.0.1:\(38_010 + Int(name.dropFirst())!)" }

  let folder: TestFolder
  private let data: ReleasedData
  private let network: PrivateNetwork

  init(_ data: ReleasedData) throws {
    self.data = data
    network = try PrivateNetwork()
    folder = try data.unpack("store.tar.xz")
  }

  /// The flags that say which member this is and where its data lies.
  func identity(of name: String, directory: String? = nil, cluster: [String] = names) -> [String] {
    [
      "--name", name, "--data-dir", "\(folder.path)/\(directory ?? name)",
      "--initial-cluster", cluster.map { "\($0)=\(Self.peer($0))" }.joined(separator: ","),
      "--initial-advertise-peer-urls", Self.peer(name),
    ]
  }

  /// Copies a member's data as sparse files, without the zeros preallocated in the logs.
  func copy(_ name: String, to directory: String) throws {
    let target = "\(folder.path)/\(directory)"
    try? FileManager.default.removeItem(atPath: target)
    let outcome = try Program(path: "/bin/cp").run(["-r", "--sparse=always", "\(folder.path)/\(name)", target])
    guard outcome.status == 0 else { throw ProgramError(outcome.errors) }
  }

  func start(
    _ name: String, _ flags: [String] = [], directory: String? = nil, cluster: [String] = names
  ) throws -> RunningProgram {
    let client = "http://\(Self.endpoint(name))"
    return try network.start(
      Peers.martlet!,
      ["store"] + identity(of: name, directory: directory, cluster: cluster) + [
        "--listen-client-urls", client, "--advertise-client-urls", client, "--listen-peer-urls", Self.peer(name),
        "--log-level", "warn", "--unsafe-no-fsync",
      ] + flags)
  }

  // MARK: What clients read

  private struct Header: Decodable { var revision: Int64 }
  private struct KeyValue: Decodable, Equatable {
    var key: String
    var createRevision: Int64
    var modRevision: Int64
    var version: Int64
    var value: String?
    var lease: Int64?
    enum CodingKeys: String, CodingKey {
      case key, version, value, lease
      case createRevision = "create_revision"
      case modRevision = "mod_revision"
    }
  }
  private struct Keys: Decodable {
    var header: Header
    var kvs: [KeyValue]
  }
  private struct Hash: Decodable {
    struct Answer: Decodable, Equatable {
      var hash: UInt32
      var compactRevision: Int64
      enum CodingKeys: String, CodingKey {
        case hash
        case compactRevision = "compact_revision"
      }
    }
    var answer: Answer
    enum CodingKeys: String, CodingKey { case answer = "HashKV" }
  }
  private struct Lease: Decodable {
    var id: Int64
    var ttl: Int64
    var granted: Int64
    var keys: [String]
    enum CodingKeys: String, CodingKey {
      case id, ttl, keys
      case granted = "granted-ttl"
    }
  }
  struct Member: Decodable, Equatable {
    var id: UInt64
    var name: String
    var peerURLs: [String]
    var clientURLs: [String]
    enum CodingKeys: String, CodingKey {
      case name, peerURLs, clientURLs
      case id = "ID"
    }
  }
  private struct Members: Decodable { var members: [Member] }

  private func expected<Value: Decodable>(_ file: String) throws -> Value {
    try JSONDecoder().decode(Value.self, from: data.read(file))
  }

  /// What etcdctl prints, which waits until the member serves.
  private func ask(_ endpoints: [String], _ arguments: [String], user: String = "root:rootpw") throws -> String {
    let outcome = try network.run(
      Peers.etcdctl!,
      arguments + ["--user", user, "--dial-timeout=20s", "--command-timeout=30s"],
      environment: ["ETCDCTL_API": "3", "ETCDCTL_ENDPOINTS": endpoints.joined(separator: ",")], seconds: 60)
    return outcome.status == 0 ? outcome.output : outcome.errors
  }

  private func ask<Value: Decodable>(_ endpoints: [String], _ arguments: [String]) throws -> Value {
    let text = try ask(endpoints, arguments + ["--write-out=json"])
    do { return try JSONDecoder().decode(Value.self, from: Data(text.utf8)) } catch {
      throw ProgramError("etcdctl \(arguments.joined(separator: " ")): \(text)")
    }
  }

  var expectedMembers: [Member] {
    get throws { try (expected("expected-members.json") as Members).members.sorted { $0.name < $1.name } }
  }

  func members(at endpoint: String) throws -> [Member] {
    try (ask([endpoint], ["member", "list"]) as Members).members.sorted { $0.name < $1.name }
  }

  /// Everything that was read when the data was made is read again.
  func compare(at endpoints: [String], _ what: Comment) throws {
    let keys: Keys = try expected("expected-range.json")
    let found: Keys = try ask(endpoints, ["get", "", "--prefix"])
    #expect(found.header.revision == keys.header.revision, what)
    #expect(found.kvs == keys.kvs, what)

    // All revisions since the last compaction are in the hash.
    let hash = try #require((expected("expected-hashkv.json") as [Hash]).first?.answer)
    let hashes: [Hash] = try ask(endpoints, ["endpoint", "hashkv"])
    #expect(hashes.map(\.answer) == endpoints.map { _ in hash }, what)

    let lease: Lease = try expected("expected-lease.json")
    let kept: Lease = try ask(endpoints, ["lease", "timetolive", String(lease.id, radix: 16), "--keys"])
    #expect(kept.id == lease.id && kept.granted == lease.granted && kept.keys == lease.keys, what)
    // Time doesn't go by for a lease while no member runs.
    #expect(kept.ttl > lease.ttl - 3_600 && kept.ttl <= lease.granted, what)

    let users = String(decoding: try data.read("expected-users.txt"), as: UTF8.self)
    #expect(try ask(endpoints, ["user", "list"]) == users, what)
  }

  /// Checks that the members keep working: read permissions are unchanged, and writes succeed.
  func use(_ endpoints: [String], _ what: Comment) throws {
    let reader = "reader:readerpw"
    #expect(try ask(endpoints, ["get", "app/", "--prefix", "--limit=1"], user: reader).hasPrefix("app/"), what)
    #expect(try ask(endpoints, ["get", "leased/a"], user: reader).contains("permission denied"), what)
    #expect(try ask(endpoints, ["put", "app/new", "1"]) == "OK\n", what)
  }
}
