/// Chooses the size of new segments from the bytes that were logged lately.
///
/// Segments are written with zeros before their use, and a start reads the unused ones. So a quiet log should have small
/// ones. A busy log needs large ones, or it would outrun their preparation. The size doubles as soon as the log has taken
/// that many bytes within one period, and falls again after a whole period with fewer.
struct SegmentSizing: Sendable {
  private let smallest: UInt64
  private let largest: UInt64
  /// Bytes logged in this period, and in the one before.
  private var currentBytes: UInt64 = 0
  private var previousBytes: UInt64 = 0

  init(_ settings: LogSettings) {
    largest = settings.segmentBytes
    smallest = min(settings.smallestSegmentBytes, largest)
  }

  /// The size of the next segment to prepare.
  var wanted: UInt64 { size(atMost: max(currentBytes, previousBytes)) }

  /// Whether the log is too quiet for any but the smallest segments.
  var isQuiet: Bool { wanted < largest && wanted == smallest }

  /// Whether `bytes` is one of the sizes that `wanted` can return.
  func isRegular(_ bytes: UInt64) -> Bool { size(atMost: bytes) == bytes }

  /// The size for a segment that a write is waiting for: the smallest size that holds `bytes`.
  func size(holding bytes: UInt64) -> UInt64 {
    var size = smallest
    while size < bytes { size = size < largest ? min(size * 2, largest) : size + largest }
    return size
  }

  private func size(atMost bytes: UInt64) -> UInt64 {
    if bytes >= largest { return largest }
    var size = smallest
    while size * 2 <= bytes { size *= 2 }
    return size
  }

  mutating func logged(bytes: UInt64) { currentBytes &+= bytes }

  mutating func endPeriod() { (previousBytes, currentBytes) = (currentBytes, 0) }

  /// Starts again with the smallest size, which may still fit on a disk that had no space for a larger one.
  mutating func reset() { (previousBytes, currentBytes) = (0, 0) }
}
