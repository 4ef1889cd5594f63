import Bolt
import EtcdWire
import MVCC
import Primitives

/// The key of a record in etcd's backend: when it was made, and whether it marks a deletion.
struct RecordKey {
  var main: Int64
  var isTombstone: Bool

  /// - Parameter lowest: the earliest revision that it may be of.
  init?(_ bytes: ArraySlice<UInt8>, lowest: Int64 = 1) {
    guard bytes.count == 17 || bytes.count == 18, bytes[bytes.startIndex + 8] == UInt8(ascii: "_"),
      let main = bigEndian(bytes, at: 0).flatMap(Int64.init(exactly:)), main >= lowest
    else { return nil }
    self.main = main
    isTombstone = bytes.count == 18
    guard !isTombstone || bytes.last == UInt8(ascii: "t") else { return nil }
  }
}

/// What must be known of all records before the first one is taken over.
struct RecordSurvey {
  private(set) var newestRevision: Int64 = 0
  private(set) var checksum: UInt32 = 0
  /// Keys whose newest record names a lease that isn't there, and that record's revision.
  ///
  /// etcd deletes a lease's keys with it, in one transaction; but a file of a release that didn't must not be
  /// of no use for that. etcd itself goes on without the lease, too.
  private(set) var strays: [ArraySlice<UInt8>: Int64] = [:]

  init(_ records: BoltBucket, leases: Set<Int64>) throws {
    var entries = records.entries()
    while let entry = try entries.next() {
      let position = try RecordKey(of: entry)
      newestRevision = position.main
      checksum = CRC32C.checksum(entry.value, seed: checksum)
      if position.isRaise(entry) { continue }
      var key = ArraySlice<UInt8>()
      var lease: Int64 = 0
      try withRecord(entry.value, position) { record in
        key = ArraySlice(record.key)
        lease = record.lease
      }
      if position.isTombstone || lease == 0 || leases.contains(lease) {
        if !strays.isEmpty { strays[key] = nil }
      } else {
        strays[key] = position.main
      }
    }
  }
}

/// Takes records over in their order.
struct RecordTransfer {
  private let records: BoltBucket
  private let compactRevision: Int64
  private let strays: [ArraySlice<UInt8>: Int64]

  init(_ records: BoltBucket, compactRevision: Int64, strays: [ArraySlice<UInt8>: Int64]) {
    self.records = records
    self.compactRevision = compactRevision
    self.strays = strays
  }

  /// - Returns: how many records were taken over.
  func run(into assembler: inout StoreAssembler) throws -> Int {
    var count = 0
    var base = try baseRecords()[...]
    var entries = records.entries()
    var number = 0
    while let entry = try entries.next() {
      number += 1
      let position = try RecordKey(of: entry)
      let isBase = position.main < compactRevision
      if position.isRaise(entry) || isBase && base.first != number { continue }
      if isBase { base.removeFirst() }
      try add(position, entry.value, isBase: isBase, to: &assembler)
      count += 1
    }
    return count
  }

  /// The numbers, from 1 and ascending, of the records that show each key just before the compact revision. A pass of its
  /// own, so that no value has to be kept.
  private func baseRecords() throws -> [Int] {
    var newest: [[UInt8]: Int] = [:]
    var entries = records.entries()
    var number = 0
    while let entry = try entries.next() {
      number += 1
      let position = try RecordKey(of: entry)
      if position.main >= compactRevision { break }
      if position.isRaise(entry) { continue }
      try withRecord(entry.value, position) { newest[Array($0.key)] = position.isTombstone ? nil : number }
    }
    return newest.values.sorted()
  }

  private func add(
    _ position: RecordKey, _ value: ArraySlice<UInt8>, isBase: Bool,
    to assembler: inout StoreAssembler
  ) throws {
    var failure: SnapshotError?
    try withRecord(value, position) { record in
      do throws(SnapshotError) {
        if position.isTombstone {
          return try assembler.addDeletion(of: record.key, at: position.main)
        }
        var record = record
        if !strays.isEmpty, strays[ArraySlice(record.key)] == position.main { record.lease = 0 }
        if isBase { try assembler.addBase(record) } else { try assembler.addPut(record) }
      } catch {
        failure = error
      }
    }
    if let failure {
      if failure.code == .noRoom { throw failure }
      throw EtcdBackendError(
        "the record of revision \(position.main) conflicts with earlier records: \(failure.message)"
      ).caused(by: failure)
    }
  }
}

extension RecordKey {
  init(of entry: BoltEntry) throws(EtcdBackendError) {
    guard let key = RecordKey(entry.key) else {
      throw EtcdBackendError("bucket 'key' holds a key that is not a revision")
    }
    self = key
  }

  /// Whether the record does nothing but raise the revision: `etcdutl snapshot restore --bump-revision` writes one
  /// without a key.
  func isRaise(_ entry: BoltEntry) -> Bool { !isTombstone && entry.value.isEmpty }
}

/// Reads a record and hands it on while its bytes live.
func withRecord(
  _ bytes: ArraySlice<UInt8>, _ position: RecordKey, _ body: (KeyValue) -> Void
) throws(EtcdBackendError) {
  var problem: String?
  bytes.withUnsafeBytes { bytes in
    do throws(WireError) {
      let record = try KeyValue(bytes)
      if record.key.isEmpty {
        problem = "has no key"
      } else if !position.isTombstone && record.modRevision != position.main {
        problem = "has mod revision \(record.modRevision)"
      } else {
        body(record)
      }
    } catch {
      problem = "can't be read: \(error)"
    }
  }
  if let problem { throw EtcdBackendError("the record of revision \(position.main) \(problem)") }
}
