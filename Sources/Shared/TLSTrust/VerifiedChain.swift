/// The certificates that a trusted peer has presented, in DER.
public struct VerifiedChain: Sendable {
  public let leaf: [UInt8]
  let intermediates: [[UInt8]]
  /// The earliest expiry on the path from the leaf to its anchor, in seconds since 1970. Another path may last longer.
  public let expiry: Int64
}
