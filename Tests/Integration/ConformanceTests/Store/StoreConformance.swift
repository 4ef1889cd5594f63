import Foundation
import TestKit
import Testing

/// What a user of the store sees: `martlet` as `Peers.martlet` finds it.
///
/// Everything here runs real processes on real ports. The tests run one after another, so that a loaded
/// machine does not make members miss their time-outs. What a machine lacks (the real etcd, Python's grpcio)
/// is skipped with the reason; `Scripts/test` provides all of it.
@Suite(.serialized, .needs("martlet"))
enum StoreConformance {}

extension String {
  /// Replaces the ids of members and clusters by `ID`.
  ///
  /// They are random, and written without the zeros that they begin with: one in 256 has fourteen digits or fewer. Ten
  /// would be a decimal hash.
  mutating func maskIDs() { replace(/\b[0-9a-f]{11,16}\b/) { _ in "ID" } }
}
