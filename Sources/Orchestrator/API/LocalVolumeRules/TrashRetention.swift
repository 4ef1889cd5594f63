import KubeAPI
import Primitives

/// How long a node keeps the directory of a deleted local volume.
public enum TrashRetention {
  /// An operator's choice, on a PersistentVolume or its StorageClass. Zero erases the directory at once.
  public static let key: String = "martlet.io/trash-retention"
  /// The controllers put this on a released volume if the archive's retention isn't the default.
  public static let archiveKey: String = "martlet.io/archive-retention"
  /// The archive's default retention.
  private static let standard: Duration = .seconds(72 * 3_600)

  /// A malformed annotation is passed over: no data is erased because of a typing error.
  public static func of(_ volume: VolumeView, in storageClass: StorageClassView?) -> Duration {
    [volume.annotations[key], storageClass?.annotations[key] ?? .null, volume.annotations[archiveKey]].lazy
      .compactMap { $0.string.flatMap(GoDuration.parseWithDays) }.first ?? standard
  }

  public static func problem(with storageClass: StorageClassView) -> String? {
    guard let text = storageClass.annotations[key].string, GoDuration.parseWithDays(text) == nil else { return nil }
    return "the annotation \(key) must be a duration such as 7d, or 0, not \(quoted(text))"
  }
}
