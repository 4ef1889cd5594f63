import KubeAPI

/// Image garbage collection: decides when unused images are removed, and which.
///
/// Nothing happens until the disk is nearly full. Then images go that came from a registry, and so can be had again: the
/// one first that was used longest ago, until there is room. Source: Kubernetes, "Garbage Collection", unused images.
public struct ImageGarbageCollection: Sendable, Equatable {
  /// Percent of the disk in use from which images go: `--image-gc-high-threshold`.
  public var highThreshold: Int64 = 85
  /// Percent to which their going is to bring it: `--image-gc-low-threshold`.
  public var lowThreshold: Int64 = 80
  /// How long an image stays after its last use: `--minimum-image-ttl-duration`.
  public var minimumAge: Duration = .seconds(120)

  public init() {}

  /// How often the store is swept, and how often while the disk is above the high threshold.
  public static let interval = Duration.seconds(300)
  public static let fullInterval = Duration.seconds(30)
  /// How often the use of an image by a running container is recorded. Each record is a write to the disk.
  public static let useInterval: Duration = .seconds(3_600)

  /// - Parameters:
  ///   - images: with the time of their last use.
  ///   - used: manifests or indexes of images that containers have.
  ///   - total: the disk's size in bytes.
  ///   - available: what is left of it.
  /// - Returns: the manifests of those to remove.
  public func decide(
    _ images: [(image: Image, lastUse: Timestamp)], used: Set<Digest>, total: Int64, available: Int64,
    now: Timestamp
  ) -> [Digest] {
    guard isDue(total: total, available: available) else { return [] }
    let excess = total - available - total / 100 * lowThreshold
    return Self.choose(images, used: used, bytes: excess, minimumAge: minimumAge, now: now)
  }

  public func isDue(total: Int64, available: Int64) -> Bool {
    // As in kubelet, the usage is rounded up, and 100 turns the collection off.
    total > 0 && highThreshold < 100 && 100 - Int128(min(available, total)) * 100 / Int128(total) >= highThreshold
  }

  /// The manifests of images that free so many bytes, or of all that may go.
  public static func choose(
    _ images: [(image: Image, lastUse: Timestamp)], used: Set<Digest>, bytes: Int64, minimumAge: Duration,
    now: Timestamp
  ) -> [Digest] {
    var excess = bytes
    var removed: [Digest] = []
    for (image, lastUse) in images.sorted(by: { $0.lastUse < $1.lastUse }) where excess > 0 {
      guard image.isPulled, !used.contains(image.manifest), now.since(lastUse) >= minimumAge else { continue }
      if let index = image.index, used.contains(index) { continue }
      removed.append(image.manifest)
      // Its layers lie here twice: as they came, and unpacked, which is rarely less.
      excess -= image.size * 2
    }
    return removed
  }
}
