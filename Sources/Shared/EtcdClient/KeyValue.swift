import EtcdTransport
import EtcdWire
import Primitives

extension Etcd {
  /// A key with its value and metadata.
  public struct KeyValue: Sendable, Hashable {
    /// The key's bytes.
    public var key: [UInt8]
    /// The value's bytes. Empty in keys-only reads and delete events.
    public var value: [UInt8]
    /// The revision that created the key.
    public var createRevision: Int64
    /// The revision that last modified the key.
    public var modRevision: Int64
    /// The number of puts to the key since its creation, starting at 1.
    public var version: Int64
    /// The ID of the attached lease, or `nil` if there is none.
    public var leaseID: Int64?

    /// The key decoded as UTF-8, with replacement characters for invalid bytes.
    public var keyString: String { String(decoding: key, as: UTF8.self) }
    /// The value decoded as UTF-8, with replacement characters for invalid bytes.
    public var valueString: String { String(decoding: value, as: UTF8.self) }

    init(_ record: EtcdWire.KeyValue) { self.init(StoreMessages.record(record)) }

    init(_ record: StoreRecord) {
      key = record.key
      value = record.value
      createRevision = record.createRevision.rawValue
      modRevision = record.modRevision.rawValue
      version = record.version
      leaseID = record.lease == .none ? nil : record.lease.rawValue
    }
  }

  /// A range of keys in byte order.
  ///
  ///     let users = try await etcd.get(.prefix("users/"))
  ///     try await etcd.delete(.range(from: "logs/2020", to: "logs/2024"))
  public struct KeyRange: Sendable, Hashable {
    let bounds: Bounds
    struct Bounds: Hashable {
      let first: [UInt8]
      let end: [UInt8]
    }

    private init(_ first: [UInt8], _ end: [UInt8]) { bounds = Bounds(first: first, end: end) }

    /// One key.
    public static func key(_ key: some EtcdBytes) -> KeyRange { KeyRange(key.etcdBytes, []) }

    /// All keys with the given prefix. An empty prefix matches every key.
    public static func prefix(_ prefix: some EtcdBytes) -> KeyRange {
      let bytes = prefix.etcdBytes
      return bytes.isEmpty ? .all : KeyRange(bytes, StoreRange.endOfPrefix(bytes))
    }

    /// All keys from `first` up to, but not including, `end`.
    public static func range(from first: some EtcdBytes, to end: some EtcdBytes) -> KeyRange {
      let (first, end) = (first.etcdBytes, end.etcdBytes)
      // No key sorts before these two ends, so the range is empty. They can't be sent as they are, because on the wire
      // they mean "only the first key" and "no upper bound".
      if end.isEmpty || end == [0] { return KeyRange([1], [1]) }
      return KeyRange(first.isEmpty ? [0] : first, end)
    }

    /// All keys greater than or equal to `first`.
    public static func from(_ first: some EtcdBytes) -> KeyRange {
      let bytes = first.etcdBytes
      return KeyRange(bytes.isEmpty ? [0] : bytes, [0])
    }

    /// Every key.
    public static let all = KeyRange([0], [0])

    var storeRange: StoreRange { StoreRange(first: bounds.first, end: bounds.end) }

    /// The part of the range after a key.
    func after(_ key: [UInt8]) -> KeyRange { KeyRange(key + [0], bounds.end) }

    /// Calls `body` with the range's `key` and `range_end` in their wire form.
    func withBytes<Result>(_ body: (UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Result) -> Result {
      bounds.first.withUnsafeBytes { first in bounds.end.withUnsafeBytes { end in body(first, end) } }
    }
  }
}
