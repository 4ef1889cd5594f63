/// Bytes that wait on many streams and are in memory once. Their owner accounts for them, and no connection does.
public final class SharedBytes {
  public let bytes: [UInt8]
  private let onRelease: () -> Void

  /// - Parameter onRelease: called when the last stream has sent or dropped them.
  public init(_ bytes: [UInt8], onRelease: @escaping () -> Void) {
    self.bytes = bytes
    self.onRelease = onRelease
  }

  deinit { onRelease() }
}
