import KubeAPI
import Synchronization

/// Finds each object a similar one to be packed with: the last plain one whose key is the same up to its last dash.
final class ObjectPacker: Sendable {
  enum Limits {
    /// Smaller objects gain too little. Larger ones are rare, and LZ4 looks back only 64 KiB.
    static let objectBytes = 768...(32 << 10)
    /// Samples that are remembered. Beyond this all are forgotten.
    static let samples = 2_048
  }

  private let samples = Mutex<[String: (json: PackedJSON, labels: Value)]>([:])

  /// - Returns: the object's JSON, and its labels, in the sample's storage where they are the same.
  func pack(_ text: [UInt8], labels: Value, at key: String) -> (json: PackedJSON, labels: Value) {
    // A dictionary outlives its object, which a Secret must not.
    guard Limits.objectBytes.contains(text.count), !key.utf8.starts(with: "/registry/secrets/".utf8),
      let end = key.utf8.lastIndex(where: { $0 == UInt8(ascii: "-") || $0 == UInt8(ascii: "/") })
    else { return (PackedJSON(plain: text), labels) }
    let stem = String(key[..<end])
    let sample = samples.withLock { $0[stem] }
    let json = sample.map { PackedJSON(text, like: $0.json) } ?? PackedJSON(plain: text)
    let packed = (json, sample.flatMap { $0.labels == labels ? .some($0.labels) : .none } ?? labels)
    if json.isPacked { return packed }
    samples.withLock { samples in
      if samples.count >= Limits.samples { samples = [:] }
      samples[stem] = packed
    }
    return packed
  }
}
