/// Where the stored content of a sparse file belongs. The rest of the file is holes.
///
/// Source: GNU tar's sparse formats, each of which lists pairs of offset and length.
struct SparseMap: Equatable {
  /// The maximum number of extents in one file.
  static let maximumExtents: Int = 1 << 17

  /// The file's length, holes included.
  let size: Int64
  /// Ascending and disjoint; their lengths add up to the stored content.
  private(set) var extents: [Range<Int64>] = []

  /// - Parameter numbers: offsets and lengths in turn.
  /// - Returns: nil if they don't describe `storedBytes` of content in a file of that size.
  init?(_ numbers: [Int64], size: Int64, storedBytes: Int64) {
    guard size >= 0, numbers.count % 2 == 0, numbers.count <= 2 * Self.maximumExtents else { return nil }
    self.size = size
    var total: Int64 = 0
    for index in stride(from: 0, to: numbers.count, by: 2) {
      let (start, length) = (numbers[index], numbers[index + 1])
      guard start >= extents.last?.upperBound ?? 0, length >= 0, length <= size - start else { return nil }
      extents.append(start..<start + length)
      total += length
    }
    guard total == storedBytes else { return nil }
  }
}
