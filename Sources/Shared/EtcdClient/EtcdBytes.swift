public import FoundationEssentials

/// A type that can be used as a key or value. Text is encoded as UTF-8.
public protocol EtcdBytes: Sendable {
  /// The bytes as etcd stores them.
  var etcdBytes: [UInt8] { get }
}

extension String: EtcdBytes {
  /// The text encoded as UTF-8.
  public var etcdBytes: [UInt8] { Array(utf8) }
}

extension Substring: EtcdBytes {
  /// The text encoded as UTF-8.
  public var etcdBytes: [UInt8] { Array(utf8) }
}

extension [UInt8]: EtcdBytes {
  /// The array itself.
  public var etcdBytes: [UInt8] { self }
}

extension ArraySlice<UInt8>: EtcdBytes {
  /// The bytes as an array.
  public var etcdBytes: [UInt8] { Array(self) }
}

extension Data: EtcdBytes {
  /// The bytes as an array.
  public var etcdBytes: [UInt8] { Array(self) }
}
