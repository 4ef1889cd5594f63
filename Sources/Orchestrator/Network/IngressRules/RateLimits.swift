import Primitives

/// How many requests one client address may send to an Ingress. Source: ingress-nginx, "Annotations", "Rate Limiting".
public struct RateLimits: Sendable {
  /// A rate, and how far a client may run ahead of it.
  public struct Rate: Sendable, Hashable {
    /// The time that one request uses up.
    public let interval: Duration
    public let burst: Duration
  }

  /// Larger numbers limit nothing, and would overflow a `Duration`.
  private static let largest: Int = 1_000_000

  public let rates: [Rate]
  /// The most requests in progress at a time; nil for any number.
  public let concurrent: Int?
  /// The clients that aren't limited.
  public let exempt: [CIDR]

  /// Nil if the Ingress has no limit.
  init?(_ reader: inout AnnotationReader) {
    func limit(_ name: String) -> Int? {
      reader.number(name, from: 0).flatMap { $0 == 0 ? nil : min($0, Self.largest) }
    }
    let counts: [(count: Int?, period: Duration)] = [
      (limit("limit-rps"), .seconds(1)), (limit("limit-rpm"), .seconds(60)),
    ]
    let concurrent: Int? = limit("limit-connections")
    guard concurrent != nil || counts.contains(where: { $0.count != nil }) else { return nil }
    let multiplier: Int = limit("limit-burst-multiplier") ?? 5
    self.concurrent = concurrent
    rates = counts.compactMap { count, period in count.map { Rate(interval: period / $0, burst: period * multiplier) } }
    exempt =
      reader.read("limit-allowlist", closes: false, NginxAnnotations.ranges)
      ?? reader.read("limit-whitelist", closes: false, NginxAnnotations.ranges) ?? []
  }
}
