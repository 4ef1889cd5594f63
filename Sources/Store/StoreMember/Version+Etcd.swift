import Diagnostics
import EtcdServer

extension Version {
  /// The etcd whose API the store speaks.
  public static let etcd = EtcdServerSettings.reportedVersion
}
