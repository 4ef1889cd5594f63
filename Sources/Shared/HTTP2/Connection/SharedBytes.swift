/// Bytes that are queued on many streams but stored only once. They count toward their owner's memory budget, not
/// toward any connection's.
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
