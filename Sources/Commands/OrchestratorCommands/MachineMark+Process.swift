import ClusterHealth
import Glibc

extension MachineMark {
  /// The machine whose supervisor has started this process; nil for none, and for one that publishes no record.
  static var ofThisProcess: String? { getenv(variable).map { String(cString: $0) } }
}
