import Foundation
import KubeAPI
import Primitives

/// The clock and the random numbers of an API server. Tests replace them to get the same transcript every time.
public struct ServerEnvironment: Sendable {
  var now: @Sendable () -> Timestamp = {
    let time = Date().timeIntervalSince1970
    let seconds = time.rounded(.down)
    return Timestamp(secondsSinceEpoch: Int64(seconds), nanoseconds: Int64((time - seconds) * 1_000_000_000))
  }
  var uid: @Sendable () -> String = { UUID().uuidString.lowercased() }
  /// For generated names, cluster IPs and the choice of an endpoint.
  var random: @Sendable () -> RandomSource = { RandomSource(seed: UInt64.random(in: .min ... .max)) }

  /// The machine's clock and its random numbers.
  public init() {}
}
