import KubeAPI

/// The plugin EventRateLimit: token buckets for the writes of events. Each API server has its own.
/// Source: Kubernetes, "Event Rate Limit Configuration (v1alpha1)".
struct EventRateLimit: Sendable {
  /// What has a bucket of its own.
  enum Scope: String, CaseIterable {
    case server = "Server"
    case namespace = "Namespace"
    case user = "User"
    case sourceAndObject = "SourceAndObject"
  }

  struct Limit: Sendable {
    let scope: Scope
    /// Tokens a second.
    let rate: Int
    /// The size of a bucket.
    let burst: Int
    /// How many buckets are kept. A forgotten bucket comes back full.
    let cacheSize: Int
  }

  private struct Bucket {
    var tokens: Double
    var lastUse: Duration
  }

  private enum Limits {
    /// The `cacheSize` of a limit that has none. Source: Kubernetes.
    static let buckets: Int = 4_096
    /// The length at which a key is cut off, since clients choose its parts.
    static let keyBytes: Int = 1_024
  }

  private let limits: [Limit]
  /// For each limit, by key.
  private var buckets: [[String: Bucket]]

  init(_ limits: [Limit]) { (self.limits, buckets) = (limits, limits.map { _ in [:] }) }

  static func limits(in settings: ConfigurationField) throws -> [Limit] {
    func number(_ field: ConfigurationField, atLeast least: Int) throws -> Int {
      guard let number: Int = field.value.isNull ? 0 : field.value.int, (least...Int(Int32.max)).contains(number) else {
        throw field.error("must be a whole number from \(least) to \(Int32.max)")
      }
      return number
    }
    try settings.expect("Configuration", "eventratelimit.admission.k8s.io/v1alpha1")
    try settings.allow("apiVersion", "kind", "limits")
    guard try !settings["limits"].items().isEmpty else { throw settings["limits"].error("must not be empty") }
    return try settings["limits"].items().map { limit in
      try limit.allow("type", "qps", "burst", "cacheSize")
      let size: Int = try number(limit["cacheSize"], atLeast: 0)
      return Limit(
        scope: Scope(rawValue: try limit["type"].choice(Scope.allCases.map(\.rawValue))) ?? .server,
        rate: try number(limit["qps"], atLeast: 1), burst: try number(limit["burst"], atLeast: 1),
        cacheSize: size == 0 ? Limits.buckets : size)
    }
  }

  /// Takes a token from each limit that has one, also if another limit refuses the write.
  ///
  /// - Parameters:
  ///   - event: in the core group's form.
  ///   - now: the time since any fixed moment.
  mutating func refusal(of event: Value, in namespace: String, by user: String, at now: Duration) -> StatusError? {
    var reached: [String] = []
    for (index, limit) in limits.enumerated() {
      let key: String =
        switch limit.scope {
        case .server: ""
        case .namespace: namespace
        case .user: user
        case .sourceAndObject: Self.sourceAndObject(of: event)
        }
      if !Self.take(key, from: &buckets[index], limit, at: now) {
        reached.append("limit reached on type \(limit.scope.rawValue) for key \(key)")
      }
    }
    if reached.isEmpty { return nil }
    return StatusError(
      code: 429, reason: .tooManyRequests, message: "Too many requests: \(FieldError.aggregate(reached))")
  }

  private static func sourceAndObject(of event: Value) -> String {
    let parts: [Value] =
      ["component", "host"].map { event["source"][$0] }
      + ["kind", "namespace", "name", "uid", "apiVersion"].map { event["involvedObject"][$0] }
    return String(decoding: parts.compactMap(\.string).joined().utf8.prefix(Limits.keyBytes), as: UTF8.self)
  }

  private static func take(_ key: String, from buckets: inout [String: Bucket], _ limit: Limit, at now: Duration)
    -> Bool
  {
    let last: Bucket = buckets[key] ?? Bucket(tokens: Double(limit.burst), lastUse: now)
    let refill: Double = max(now - last.lastUse, .zero) / .seconds(1) * Double(limit.rate)
    let tokens: Double = min(last.tokens + refill, Double(limit.burst))
    buckets[key] = Bucket(tokens: tokens >= 1 ? tokens - 1 : tokens, lastUse: now)
    if buckets.count > limit.cacheSize {
      // An eighth goes at once, so that a flood of new keys doesn't sort the buckets for each event.
      for old in buckets.sorted(by: { $0.value.lastUse < $1.value.lastUse }).prefix(1 + limit.cacheSize / 8) {
        buckets[old.key] = nil
      }
    }
    return tokens >= 1
  }
}
