import ArgumentParser
import Primitives

/// What the values look like. It matters to whoever compresses: random bytes don't, objects do.
enum ValueKind: String, CaseIterable, ExpressibleByArgument, Codable, Sendable {
  case random
  case json
  /// Compress as pods in protobuf do.
  case pod
}

/// The values that a run writes: a few different ones of one size, the same for the same seed, so that
/// a later run can tell whether it reads what this one wrote.
struct ValueSource: Sendable {
  /// How many values of `size` bytes there are: so many that hardly one comes twice within the reach of a
  /// compressor (64 KiB of LZ4's), which repetition would flatter; so few that they stay in the cache.
  static func variants(size: Int) -> Int { min(max((1 << 20) / max(size, 1), 32), 4_096) }

  let values: [[UInt8]]

  init(kind: ValueKind, size: Int, seed: UInt64) {
    var random = RandomSource(seed: seed)
    values = (0..<Self.variants(size: size)).map { variant in
      switch kind {
      case .random: (0..<size).map { _ in UInt8(truncatingIfNeeded: random.next()) }
      case .json: Self.object(size: size, variant: variant, random: &random)
      case .pod: Self.pod(size: size, application: UInt64(variant % 4), seed: random.next())
      }
    }
  }

  /// LZ4 leaves about 60% of one real pod, and 6% of many pods of one application.
  private static func pod(size: Int, application: UInt64, seed: UInt64) -> [UInt8] {
    var (random, bytes) = (RandomSource(seed: application), [UInt8]())
    while bytes.count < size {
      for _ in 0..<16 { bytes.append(UInt8(ascii: "a") + UInt8(random.below(26))) }
      let earlier = Int(random.below(UInt64(bytes.count - 15)))
      bytes += Array(bytes[earlier..<earlier + 16])
    }
    bytes.removeLast(bytes.count - size)
    vary(&bytes, seed: seed)
    return bytes
  }

  /// Gives a value what differs from pod to pod and from version to version, such as UIDs and times.
  static func vary(_ value: inout [UInt8], seed: UInt64) {
    var random = RandomSource(seed: seed)
    value.withUnsafeMutableBytes { bytes in
      for offset in stride(from: 0, to: bytes.count - 7, by: 200) {
        bytes.storeBytes(of: random.next(), toByteOffset: offset, as: UInt64.self)
      }
    }
  }

  /// Text in the manner of a Kubernetes object, cut to `size`.
  private static func object(size: Int, variant: Int, random: inout RandomSource) -> [UInt8] {
    func hexadecimal(_ digits: Int, _ number: UInt64) -> String {
      let text = String(number, radix: 16)
      return String(repeating: "0", count: max(0, digits - text.count)) + text.suffix(digits)
    }
    let uid = hexadecimal(8, random.next()) + "-" + hexadecimal(12, random.next())
    var text =
      #"{"kind":"Pod","apiVersion":"v1","metadata":{"name":"web-\#(variant)","namespace":"default","#
      + #""uid":"\#(uid)","creationTimestamp":"2026-01-01T00:00:00Z","labels":{"app":"web"}},"#
      + #""status":{"phase":"Running","conditions":["#
    while text.utf8.count < size {
      text +=
        #"{"type":"Ready","status":"True","lastProbeTime":null,"#
        + #""lastTransitionTime":"2026-01-01T00:00:\#(random.below(60))Z","#
        + #""reason":"\#(hexadecimal(6, random.next()))"},"#
    }
    return Array(text.utf8.prefix(size))
  }
}
