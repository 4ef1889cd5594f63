import HostEnvironment
import KubeAPI
import KubeClient
import Primitives

/// The clock and the random numbers of an API server. Tests replace them to get the same transcript every time.
public struct ServerEnvironment: Sendable {
  package var now: @Sendable () -> Timestamp = { .now }
  var uid: @Sendable () -> String = { ServerEnvironment.randomUUID() }
  /// For generated names, cluster IPs and the choice of an endpoint.
  package var random: @Sendable () -> RandomSource = { RandomSource(seed: HostRandom.source.next()) }

  /// The machine's clock and its random numbers.
  public init() {}

  /// A UUID of version 4 (RFC 9562). Foundation opens a device for each, and formats it with `printf`.
  private static func randomUUID() -> String {
    let digits = Array("0123456789abcdef".utf8)
    let random = UInt128.random(in: .min ... .max, using: &HostRandom.source)
    var text = (0..<32).map { digits[Int(random >> (4 * $0) & 15)] }
    text[12] = UInt8(ascii: "4")
    text[16] = digits[8 + Int(random >> 64 & 3)]
    for place in [20, 16, 12, 8] { text.insert(UInt8(ascii: "-"), at: place) }
    return String(decoding: text, as: UTF8.self)
  }
}
