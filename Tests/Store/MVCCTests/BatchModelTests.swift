import EtcdWire
import Foundation
import Primitives
import Testing

@testable import MVCC

/// The store against the model, many commands an entry and several entries a view, with compactions among them.
@Suite struct BatchModelTests {
  /// `MVCC_SEEDS=from..<to` in the environment runs others, or more.
  @Test("Whole batches, with all that came before each event, and every old revision")
  func batches() throws {
    for seed in ModelTests.seeds {
      var run = BatchRun(seed: UInt64(seed))
      for _ in 0..<60 { try run.publishEntries() }
      try run.checkEnd()
    }
  }
}

private struct BatchRun {
  let seed: UInt64
  var source: OperationSource
  var model = Model()
  var store = Store()
  var registry = WatchRegistry()
  var index = LogIndex.zero
  var held: [(view: StoreView, model: Model)] = []

  init(seed: UInt64) {
    self.seed = seed
    source = OperationSource(seed: seed)
    source.keyCount = [1, 2, 3, 8][Int(source.random.below(4))]
    store.arena.fixedSealingLimit = [.max, 1_000, -1][Int(seed % 3)]
    _ = registry.register(WatchRange(key: [0], rangeEnd: [0]), filter: [], wantsPrevious: true)
  }

  private func expect(_ actual: String, _ expected: String, _ what: String) throws {
    if actual != expected {
      throw Mismatch(message: "seed \(seed), entry \(index), \(what)\nstore:\n\(actual)\nmodel:\n\(expected)")
    }
  }

  // MARK: Entries

  /// Applies up to three entries, publishes, and looks at what a watcher of everything gets.
  mutating func publishEntries() throws {
    let before = store.revision
    for entry in 0...source.random.below(3) {
      try applyEntry()
      // What has been applied and not published stays whatever maintenance does.
      if entry == 0, source.random.oneIn(4) { store.runMaintenance(budget: 1 + Int(source.random.below(20))) }
    }
    let view = store.publish()
    let events = EventBatch(after: before, through: store.revision)
    let matched = registry.match(events, in: view)!.flatMap { Printer.events($0.events) }
    let expected = model.events(from: before.rawValue + 1).map { Model.line($0.change, $0.previous) }
    try expect(matched.joined(separator: "\n"), expected.joined(separator: "\n"), "matched events")

    for _ in 0..<source.random.below(4) { store.runMaintenance(budget: 1 + Int(source.random.below(30))) }
    if source.random.oneIn(8) { held.append((view, model)) }
    if source.random.oneIn(8) { try check(store.publish(), model) }
    if source.random.oneIn(8), let old = held.popLast() { try check(old.view, old.model) }
    if source.random.oneIn(40) { store = try restore(snapshot(store.publish())) }
  }

  private mutating func applyEntry() throws {
    var commands: [UInt8] = []
    var expected: [(kind: CommandKind, outcome: String)] = []
    for _ in 0...source.random.below(12) {
      let (kind, body, outcome) = command()
      body.withUnsafeBytes { CommandBatch.append(kind, body: $0, to: &commands) }
      expected.append((kind, outcome))
    }
    index = index.next
    let applied = store.apply(
      batch(commands, count: UInt32(expected.count)), at: index, term: Term(3), wantsResults: true)
    for (result, (kind, outcome)) in zip(applied.results, expected) {
      try expect(Printer.result(result, kind), outcome, "result")
    }
  }

  /// A random command, and what becomes of it.
  private mutating func command() -> (CommandKind, [UInt8], outcome: String) {
    switch source.random.below(16) {
    case 0..<8:
      let put = source.put()
      return (.put, put.encoded(), model.outcome(of: put))
    case 8, 9:
      let delete = source.delete()
      return (.deleteRange, delete.encoded(), model.outcome(of: delete))
    case 10..<15:
      var txn = source.txn(model)
      // Servers refuse what changes a key twice; members must agree on it all the same.
      for _ in 0..<source.random.below(5) {
        txn.success.append(source.random.oneIn(3) ? .delete(source.delete()) : .put(source.put()))
      }
      return (.txn, txn.encoded(), model.outcome(of: txn))
    default:
      var request = CompactionRequest()
      request.revision = model.revision - Int64(source.random.below(12))
      return (.compact, request.encoded(), model.outcome(ofCompaction: request.revision))
    }
  }

  // MARK: Views

  /// Reads all that a view can show: every revision, whole and key by key, and every event.
  private func check(_ view: StoreView, _ model: Model) throws {
    let oldest = max(model.compactRevision, 1)
    let keys = Set(model.events(from: 0).map(\.change.key))
    for revision in oldest...max(oldest, model.revision) {
      var everything = RangeOperation()
      everything.key = [0]
      everything.end = [0]
      everything.revision = revision
      try expect(
        ModelRun.range(view, everything), try everything.lines(model, current: model.revision).joined(separator: "\n"),
        "state at \(revision)")
      let state = model.state(at: revision)
      for key in keys {
        let found = key.withUnsafeBytes { view.root.record($0, at: revision)?.modRevision }
        try expect("\(found ?? 0)", "\(state.first { $0.key == key }?.mod ?? 0)", "\(key) at \(revision)")
      }
    }
    let run = try view.events(
      from: Revision(oldest), through: view.revision, in: WatchRange(key: [0], rangeEnd: [0]), filter: [],
      wantsPrevious: true, byteLimit: .max, eventLimit: .max)
    let expected = model.events(from: oldest).map { event in
      Model.line(event.change, event.change.mod > model.compactRevision ? event.previous : nil)
    }
    try expect(Printer.events(run).joined(separator: "\n"), expected.joined(separator: "\n"), "past events")
  }

  func checkEnd() throws {
    store.validate()
    try check(store.publish(), model)
    for old in held { try check(old.view, old.model) }
  }
}
