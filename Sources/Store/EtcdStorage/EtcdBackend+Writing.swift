import Bolt
import EtcdWire
import MVCC
import Primitives

// From a store to etcd's backend
// ==============================
//
// What clients get as a snapshot is the database that etcd's would be: the tools that operators have read it,
// `etcdctl snapshot restore` makes a cluster of etcd's from it, and `martlet util snapshot restore` one of ours.
// The buckets are those that `EtcdBackend` reads. Members and alarms are left out: whoever restores founds a
// cluster of its own.

extension EtcdBackend {
  /// Writes a store's state as a bbolt database, front to back. O(state); holds one page a level, and a pair of
  /// words for each key that was last changed before the compact revision.
  ///
  /// - Parameters:
  ///   - term: of the view's newest log entry.
  ///   - history: the id of the cluster's history, which a restore records as its parent; zero for none.
  ///   - write: writes bytes of the file: where, and which.
  /// - Returns: the file's size in bytes.
  /// - Throws: what `write` throws.
  public static func write(
    _ view: StoreView, term: Term, history: UInt64 = 0, to write: @escaping BoltWriter.Write
  ) throws -> UInt64 {
    var database = BoltWriter(write: write)
    try writeAuth(view.auth, to: &database)
    try database.beginBucket("key")
    var key: [UInt8] = []
    key.appendRevision(0, 0)
    key.append(UInt8(ascii: "t"))
    var newest: Int64 = 0
    try view.forEachRecord { record in
      newest = record.revision
      try key.withUnsafeMutableBytes { key in
        key.storeBytes(of: record.revision.bigEndian, as: Int64.self)
        key.storeBytes(of: record.position.bigEndian, toByteOffset: 9, as: Int64.self)
        try database.add(
          key: UnsafeRawBufferPointer(rebasing: key.dropLast(record.isTombstone ? 0 : 1)), value: record.encoded)
      }
    }
    // A restore passed revisions over, of which no record tells. etcd's writes an empty one, and its tools go by that.
    if newest < view.revision.rawValue, view.compactRevision == view.revision {
      key.removeAll(keepingCapacity: true)
      key.appendRevision(view.revision.rawValue, 0)
      try database.add(key: key, value: [])
    }
    try database.beginBucket("lease")
    // As in etcd, whose ids are positive, by their bytes.
    for lease in view.leases().sorted(by: { $0.id.bits < $1.id.bits }) {
      var value: [UInt8] = []
      value.append(field: 1, int64: lease.id.rawValue)
      value.append(field: 2, int64: lease.granted)
      if lease.remaining != lease.granted { value.append(field: 3, int64: lease.remaining) }
      try database.add(key: bigEndianBytes(lease.id.bits), value: value)
    }
    try database.beginBucket("meta", sequence: history)
    try database.add(key: "consistent_index".utf8, value: bigEndianBytes(view.appliedIndex.rawValue))
    if view.compactRevision.rawValue >= 0 {
      var revision: [UInt8] = []
      revision.appendRevision(view.compactRevision.rawValue, 0)
      try database.add(key: "finishedCompactRev".utf8, value: revision)
      try database.add(key: "scheduledCompactRev".utf8, value: revision)
    }
    try database.add(key: "term".utf8, value: bigEndianBytes(term.rawValue))
    return try database.finish()
  }

  private static func writeAuth(_ auth: AuthState, to database: inout BoltWriter) throws {
    try database.beginBucket("auth")
    try database.add(key: "authEnabled".utf8, value: [auth.isEnabled ? 1 : 0])
    try database.add(key: "authRevision".utf8, value: bigEndianBytes(auth.revision))
    try database.beginBucket("authRoles")
    for role in auth.roles {
      var value: [UInt8] = []
      role.name.withUnsafeBytes { value.append(field: 1, bytes: $0) }
      for permission in role.permissions {
        let mark = value.beginMessage(field: 2)
        value.append(field: 1, int64: Int64(permission.kind.rawValue))
        permission.key.withUnsafeBytes { value.append(field: 2, bytes: $0) }
        permission.rangeEnd.withUnsafeBytes { value.append(field: 3, bytes: $0) }
        value.endMessage(mark)
      }
      try database.add(key: role.name, value: value)
    }
    try database.beginBucket("authUsers")
    for user in auth.users {
      var value: [UInt8] = []
      user.name.withUnsafeBytes { value.append(field: 1, bytes: $0) }
      user.passwordHash.withUnsafeBytes { value.append(field: 2, bytes: $0) }
      for role in user.roles { role.withUnsafeBytes { value.append(field: 3, bytes: $0) } }
      let options = value.beginMessage(field: 4)
      value.append(field: 1, bool: user.hasNoPassword)
      value.endMessage(options)
      try database.add(key: user.name, value: value)
    }
  }
}

extension BoltWriter {
  fileprivate mutating func add(key: some Collection<UInt8>, value: [UInt8]) throws {
    try value.withUnsafeBytes { try add(key: key, value: $0) }
  }
}

extension LeaseID {
  fileprivate var bits: UInt64 { UInt64(bitPattern: rawValue) }
}

private func bigEndianBytes(_ value: UInt64) -> [UInt8] {
  withUnsafeBytes(of: value.bigEndian) { Array($0) }
}

extension [UInt8] {
  /// As etcd writes revisions: main and sub.
  fileprivate mutating func appendRevision(_ main: Int64, _ sub: Int64) {
    Swift.withUnsafeBytes(of: main.bigEndian) { append(contentsOf: $0) }
    append(UInt8(ascii: "_"))
    Swift.withUnsafeBytes(of: sub.bigEndian) { append(contentsOf: $0) }
  }
}
