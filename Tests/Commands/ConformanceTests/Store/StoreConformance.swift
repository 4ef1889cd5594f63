import Foundation
import TestKit
import Testing

/// What a user of the store sees: `martlet` as it is built with the tests, or any other (`MARTLET_BINARY`).
///
/// Everything here runs real processes on real ports. The tests run one after another, so that a loaded
/// machine does not make members miss their time-outs. What a machine lacks (the real etcd, Python's grpcio)
/// is skipped with the reason; `Scripts/test` provides all of it.
@Suite(.serialized, .enabled(if: Peers.martlet != nil, "build martlet first: swift build"))
enum StoreConformance {}

/// Reasons of skipped tests.
enum Missing {
  static let etcd: Comment = "needs the real etcd: Scripts/prepare/fetch-peers"
  static let etcdctl: Comment = "needs etcdctl 3.5: Scripts/prepare/fetch-peers"
  static let debianEtcdctl: Comment = "needs Debian's etcd-client"
  static let python: Comment = "needs Python with grpcio: Scripts/prepare/fetch-peers"
}

extension String {
  /// Replaces the ids of members and clusters by `ID`.
  ///
  /// They are random, and written without the zeros that they begin with: one in 256 has fourteen digits or fewer. Ten
  /// would be a decimal hash.
  mutating func maskIDs() { replace(/\b[0-9a-f]{11,16}\b/) { _ in "ID" } }
}
