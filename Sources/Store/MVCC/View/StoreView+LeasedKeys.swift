extension StoreView {
  /// Whether a key that begins with `prefix` is attached to a lease. O(log keys).
  public func hasKey(withPrefix prefix: [UInt8], attachedTo lease: Int64) -> Bool {
    defer { withExtendedLifetime(published) {} }
    guard let entry = root.lease(lease) else { return false }
    return prefix.withUnsafeBytes { entry.keys.seek(TreeKey($0)).record?.key.starts(with: $0) ?? false }
  }
}
