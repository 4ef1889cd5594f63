import KubeAPI
import Synchronization

/// Compresses each object against a similar one, its sample: the last uncompressed object whose key is the same up to
/// the last dash.
final class ObjectPacker: Sendable {
  enum Limits {
    /// Smaller objects gain too little. Larger ones are rare, and LZ4 looks back only 64 KiB.
    static let objectBytes = 768...(32 << 10)
    /// Samples that are remembered. Beyond this all are forgotten.
    static let samples = 2_048
  }

  private let samples = Mutex<[String: (json: PackedJSON, labels: Value)]>([:])

  /// - Returns: the object's JSON and its labels. Labels equal to the sample's share the sample's storage.
  func pack(_ text: [UInt8], labels: Value, at key: String) -> (json: PackedJSON, labels: Value) {
    // Secrets are never packed: an object's JSON can outlive the object as a compression dictionary.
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
