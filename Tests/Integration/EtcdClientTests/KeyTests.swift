import EtcdClient
import Foundation
import TestKit
import Testing

/// Keys, ranges and transactions, on each store.
@Suite("The client library", .serialized, .timeLimit(.minutes(2)), .needs("martlet", "etcd"))
struct KeyTests {
  @Test("reads, writes and deletes text and bytes", arguments: Stores.all)
  func keys(_ store: StoreCluster.Implementation) async throws {
    let etcd = try Stores.lone(store)
    #expect(try await etcd.get("keys/a") == nil)
    let first = try await etcd.put("keys/a", "one")
    let second = try await etcd.put("keys/a", Data("two".utf8), returnsPrevious: true)
    #expect(second.previous?.valueString == "one" && second.revision == first.revision + 1)
    let found = try #require(try await etcd.get("keys/a"))
    #expect(found.keyString == "keys/a" && found.valueString == "two" && found.version == 2)
    #expect(found.createRevision == first.revision && found.modRevision == second.revision && found.leaseID == nil)
    #expect(try await etcd.get("keys/a", options: .init(revision: first.revision))?.valueString == "one")
    // Any bytes are a key, and any are a value.
    let bytes: [UInt8] = [0x6B, 0x65, 0x79, 0x73, 0x2F, 0xFF, 0]
    try await etcd.put(bytes, [0, 0xFF] as [UInt8])
    #expect(try await etcd.get(bytes)?.value == [0, 0xFF])
    #expect(try await etcd.count(.prefix("keys/")) == 2)
    let deleted = try await etcd.delete(.prefix("keys/"), returnsPrevious: true)
    #expect(deleted.count == 2 && deleted.previous.map(\.key) == [Array("keys/a".utf8), bytes])
    #expect(try await etcd.delete("keys/a").count == 0)
  }

  @Test("knows every kind of range and order", arguments: Stores.all)
  func ranges(_ store: StoreCluster.Implementation) async throws {
    let etcd = try Stores.lone(store)
    for (key, value) in [("a", "3"), ("b", "1"), ("c", "2")] { try await etcd.put("ranges/\(key)", value) }
    func keys(_ range: Etcd.KeyRange, _ options: Etcd.GetOptions = .init()) async throws -> String {
      try await etcd.get(range, options: options).keyValues.map { $0.keyString.suffix(1) }.joined()
    }
    #expect(try await keys(.prefix("ranges/")) == "abc")
    #expect(try await keys(.range(from: "ranges/a", to: "ranges/c")) == "ab")
    #expect(try await keys(.range(from: "ranges/b", to: "")) == "")
    #expect(try await keys(.key("ranges/b")) == "b")
    #expect(try await etcd.get(.all).count == etcd.get(.from("")).count)
    #expect(try await keys(.prefix("ranges/"), .init(order: .ascending(.value))) == "bca")
    #expect(try await keys(.prefix("ranges/"), .init(order: .descending(.createRevision))) == "cba")
    let page = try await etcd.get(.prefix("ranges/"), options: .init(limit: 2, keysOnly: true))
    #expect(page.keyValues.map(\.value) == [[], []] && page.hasMore && page.count == 3)
    let middle = try #require(try await etcd.get("ranges/b")).modRevision
    #expect(try await keys(.prefix("ranges/"), .init(modRevisions: middle...middle)) == "b")
  }

  @Test("walks through as many keys as there are, at one revision", arguments: Stores.all)
  func sequences(_ store: StoreCluster.Implementation) async throws {
    let etcd = try Stores.lone(store)
    let names = (0..<1_000).map { String($0 + 1_000) }
    for start in stride(from: 0, to: names.count, by: 100) {
      try await etcd.transaction(then: names[start..<(start + 100)].map { .put("many/\($0)", $0) })
    }
    var seen: [String] = []
    for try await entry in etcd.keyValues(in: .prefix("many/")) {
      if seen.isEmpty { try await etcd.put("many/1999x", "written meanwhile") }
      seen.append(entry.valueString)
    }
    #expect(seen == names)
    var few: [String] = []
    for try await entry in etcd.keyValues(in: .prefix("many/"), options: .init(limit: 150)) {
      few.append(entry.valueString)
    }
    #expect(few == Array(names[..<150]))
    var last: [String] = []
    let options = Etcd.GetOptions(limit: 2, order: .descending(.key))
    for try await entry in etcd.keyValues(in: .prefix("many/1"), options: options) { last.append(entry.keyString) }
    #expect(last == ["many/1999x", "many/1999"])
  }

  @Test("makes all changes of a transaction or none", arguments: Stores.all)
  func transactions(_ store: StoreCluster.Implementation) async throws {
    let etcd = try Stores.lone(store)
    let made = try await etcd.transaction(
      if: [.doesNotExist("txn/a")], then: [.put("txn/a", "1"), .put("txn/b", "2")], else: [.get("txn/a")])
    #expect(made.succeeded && made.results.count == 2)
    let refused = try await etcd.transaction(
      if: [.doesNotExist("txn/a")], then: [.put("txn/a", "3")], else: [.get("txn/a")])
    #expect(!refused.succeeded && refused.results.first?.keyValue?.valueString == "1")
    let comparisons: [Etcd.Comparison] = [
      .exists("txn/a"), .value(of: "txn/a", .equal, "1"), .version(of: "txn/a", .less, 2),
      .modRevision(of: "txn/a", .equal, made.revision), .createRevision(of: "txn/a", .notEqual, 1),
      .modRevision(of: .prefix("txn/"), .less, made.revision + 1),
    ]
    let nested = try await etcd.transaction(
      if: comparisons,
      then: [
        .transaction(if: [.value(of: "txn/b", .greater, "2")], then: [], else: [.delete("txn/b")]),
        .get(.prefix("txn/"), options: .init()),
      ])
    #expect(nested.succeeded)
    guard case .transaction(let inner)? = nested.results.first, case .delete(let deletion)? = inner.results.first,
      case .get(let left)? = nested.results.last
    else {
      Issue.record("not the results that were asked for: \(nested)")
      return
    }
    #expect(!inner.succeeded && deletion.count == 1 && left.keyValues.map(\.keyString) == ["txn/a"])
  }

  @Test("tells etcd's errors by code and in etcd's words", arguments: Stores.all)
  func errors(_ store: StoreCluster.Implementation) async throws {
    let etcd = try Stores.lone(store)
    func code(_ body: () async throws -> Void) async -> EtcdClientError.Code? {
      await #expect(throws: EtcdClientError.self) { try await body() }?.code
    }
    let missing = Etcd.Lease(id: 7, ttl: .seconds(1))
    let error = await #expect(throws: EtcdClientError.self) { try await etcd.put("errors/a", "", lease: missing) }
    #expect(error?.code == .leaseNotFound && error?.grpcStatus == 5)
    #expect(error?.description == "etcdserver: requested lease not found")
    #expect(await code { try await etcd.put("", "x") } == .emptyKey)
    #expect(await code { _ = try await etcd.get("a", options: .init(revision: 1 << 40)) } == .futureRevision)
    #expect(
      await code { try await etcd.transaction(then: [.put("errors/a", "1"), .put("errors/a", "2")]) }
        == .duplicateKey)
    #expect(await code { try await etcd.put("errors/a", [UInt8](repeating: 0, count: 1_700_000)) } == .requestTooLarge)
  }

  @Test("names what is wrong with a configuration")
  func configurations() {
    func message(_ change: (inout Etcd.Configuration) -> Void) -> String? {
      var configuration = Etcd.Configuration()
      change(&configuration)
      let error = #expect(throws: EtcdClientError.self) { _ = try Etcd(configuration) }
      #expect(error?.code == .invalidConfiguration)
      return error?.message
    }
    #expect(message { $0.endpoints = [] } == "no endpoint is given")
    #expect(message { $0.endpoints = ["ftp://x"] }?.hasPrefix(#""ftp://x" is not a valid endpoint"#) == true)
    #expect(message { $0.password = "x" } == "a password is given, but no username")
    let missing = message { $0.tls = .init(trustedCA: .file("/none/ca.crt")) }
    #expect(missing?.hasPrefix("/none/ca.crt can't be read") == true)
    #expect(message { $0.tls = .init(certificate: .pem("x")) }?.contains("given together") == true)
    #expect(message { $0.tls = .init(trustedCA: .pem("x")) }?.contains("can't be used") == true)
    #expect(message { $0.tls = .init(trustedCA: .pem("")) }?.contains("is empty") == true)
  }
}
