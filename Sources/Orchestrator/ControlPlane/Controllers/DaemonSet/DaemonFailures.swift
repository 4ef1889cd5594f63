import KubeAPI
import KubeClient
import Primitives
import Synchronization

/// Where pods of DaemonSets fail again and again: there each one is left for longer before the next takes its place.
///
/// A node may refuse every pod of a template, and would else be sent one after the other for ever. What is known is
/// lost with the process, and begins anew with another template.
final class DaemonFailures: Sendable {
  private struct Record {
    var count: Int64 = 0
    var last = Timestamp.distantPast
  }

  private struct Records {
    /// The template's.
    var hash: String
    var nodes: [String: Record] = [:]
  }

  /// In seconds. Source: Kubernetes' DaemonSet controller.
  private static let longestPatience: Int64 = 900

  private let records = Mutex<[ObjectKey: Records]>([:])

  /// How old a failed pod must be before another takes its place, for nodes where some have failed before; in seconds.
  func patience(of set: ObjectKey, hash: String) -> [String: Int64] {
    records.withLock { records in
      guard let known = records[set], known.hash == hash else { return [:] }
      return known.nodes.mapValues { record in
        backoffDelay(first: 1, doublings: Int(record.count) - 1, last: Self.longestPatience)
      }
    }
  }

  /// Takes note of a failed pod that is about to be replaced.
  func note(_ set: ObjectKey, hash: String, node: String, now: Timestamp) {
    records.withLock { records in
      var known = records[set] ?? Records(hash: hash)
      if known.hash != hash { known = Records(hash: hash) }
      // Where all was well for long, it begins anew.
      known.nodes = known.nodes.filter { now.since($0.value.last) < .seconds(2 * Self.longestPatience) }
      known.nodes[node, default: Record()].count += 1
      known.nodes[node]?.last = now
      records[set] = known
    }
  }

  func forget(_ set: ObjectKey) { _ = records.withLock { $0.removeValue(forKey: set) } }
}
