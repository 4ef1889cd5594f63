import Linux

/// Decides which entries of the trash go before their time.
enum TrashPlan {
  typealias Capacity = (total: Int64, available: Int64, files: Int64, freeFiles: Int64)

  static let mostEntries: Int = 1_000

  /// What the disk lacks of the space and inodes that the trash must leave free: the eviction thresholds, and a margin
  /// that gives an erasure time. The margin also covers the 5% below which the archive of changes pauses.
  static func shortfall(of disk: Capacity, under policy: EvictionPolicy) -> Disk.Size {
    func reserve(_ signals: [EvictionSignal], of capacity: Int64, margin: Int64) -> Int64 {
      let thresholds: [Int64] = signals.flatMap { [policy.hard[$0], policy.soft[$0]] }.compactMap { $0?.of(capacity) }
      return max(thresholds.max() ?? 0, capacity / 20) + min(capacity / 20, margin)
    }
    var missing: Disk.Size = Disk.Size()
    missing.bytes = max(reserve([.nodeBytes, .imageBytes], of: disk.total, margin: 20 << 30) - disk.available, 0)
    if disk.files > 0 {
      missing.files = max(reserve([.nodeInodes, .imageInodes], of: disk.files, margin: 1 << 20) - disk.freeFiles, 0)
    }
    return missing
  }

  /// The oldest entries that make up for a shortfall. An entry of unknown size is the last, so that no more go than must.
  static func surplus(among entries: [VolumeTrash.Entry], sizes: [VolumeTrash.Entry: Disk.Size], missing: Disk.Size)
    -> [VolumeTrash.Entry]
  {
    var (missing, count): (Disk.Size, Int) = (missing, 0)
    while count < entries.count, missing.bytes > 0 || missing.files > 0 {
      let size: Disk.Size = sizes[entries[count]] ?? missing
      (missing.bytes, missing.files, count) = (missing.bytes - size.bytes, missing.files - size.files, count + 1)
    }
    return Array(entries.prefix(max(count, entries.count - mostEntries)))
  }
}
