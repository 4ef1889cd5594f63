import EtcdProto
import EtcdWire
import Foundation
import MVCC
import Primitives
import SwiftProtobuf

/// Some of a store's keys, and the range that they fill. The ranges of successive pages cover all possible keys.
struct KeyPage: Sendable {
  typealias Start = [UInt8]
  static let firstKey: Start = [0]

  let revision: Int64
  let records: [Mvccpb_KeyValue]
  private let first: Start
  /// Where the next page starts; nil after the last one.
  let next: Start?

  /// Reads a page from `view`. May block on disk reads.
  init(_ view: StoreView, from first: Start, keysOnly: Bool = false, limit: Int64 = MoveLimits.comparedKeys) throws {
    var pager = try first.withUnsafeBytes { key in
      try Self.firstKey.withUnsafeBytes { noEnd in
        var request = RangeRequest()
        request.key = key
        request.rangeEnd = noEnd
        request.limit = limit
        request.keysOnly = keysOnly
        return try view.pager(request)
      }
    }
    var bytes: [UInt8] = []
    let isCut = pager.next(byteLimit: MoveLimits.comparedBytes, into: &bytes)
    try view.checkValues()
    let response = try Etcdserverpb_RangeResponse(serializedBytes: bytes)
    self.first = first
    revision = view.revision.rawValue
    records = response.kvs
    next = isCut || response.more ? response.kvs.last.map { Array($0.key) + [0] } : nil
  }

  /// Asks etcd for the same range at the same revision. One key more than expected is enough to show a difference.
  var request: Etcdserverpb_RangeRequest {
    .with {
      $0.key = Data(first)
      $0.rangeEnd = Data(next ?? Self.firstKey)
      $0.revision = revision
      $0.limit = Int64(records.count) + 1
    }
  }

  /// The first key whose value, revisions, version or lease differ in etcd's answer, or that only one side has.
  func difference(to theirs: [Mvccpb_KeyValue]) -> String? {
    if theirs == records { return nil }
    let same = zip(records, theirs).prefix { $0 == $1 }.count
    let keys = [records, theirs].compactMap { $0.dropFirst(same).first?.key }
    let key = keys.min { $0.lexicographicallyPrecedes($1) } ?? Data()
    return "the key \(String(decoding: key.prefix(200), as: UTF8.self).debugDescription) differs from etcd's at "
      + "revision \(revision)"
  }
}
