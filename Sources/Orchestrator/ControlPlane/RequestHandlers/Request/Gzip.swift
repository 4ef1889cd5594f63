import Compression

/// Compresses large answers.
enum Gzip {
  /// Others have their turn after each of these: a list of a large cluster takes a second.
  private static let pieceBytes = 1 << 20

  /// - Returns: nil where there is no memory for it.
  static func compress(_ bytes: [UInt8]) async -> [UInt8]? {
    guard let writer = GzipWriter() else { return nil }
    var start = 0
    repeat {
      let end = min(start + pieceBytes, bytes.count)
      guard writer.add(bytes[start..<end], isLast: end == bytes.count) else { return nil }
      start = end
      await Task.yield()
    } while start < bytes.count
    return writer.output
  }
}
