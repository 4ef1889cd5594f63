/// Compresses bytes into the gzip format (RFC 1952), as fast as zlib can.
public final class GzipWriter {
  /// The compressed bytes so far. They are complete once the last piece has been added.
  public private(set) var output: [UInt8] = []
  private let deflater: Deflater

  /// - Returns: nil if zlib can't allocate its memory.
  public init?() {
    guard let deflater = Deflater(.gzip, level: .fastest) else { return nil }
    self.deflater = deflater
  }

  /// Compresses everything at once.
  ///
  /// - Returns: nil if zlib can't allocate its memory.
  public static func compress(_ bytes: [UInt8]) -> [UInt8]? {
    guard let writer = GzipWriter(), writer.add(bytes[...], isLast: true) else { return nil }
    return writer.output
  }

  /// Hands out what has been compressed since the last call.
  public func takeOutput() -> [UInt8] {
    defer { output = [] }
    return output
  }

  /// Compresses a piece of less than 4 GiB. False if zlib refuses.
  public func add(_ piece: ArraySlice<UInt8>, isLast: Bool) -> Bool {
    deflater.deflate(piece, flush: isLast ? .finish : .asNeeded, into: &output)
  }
}
