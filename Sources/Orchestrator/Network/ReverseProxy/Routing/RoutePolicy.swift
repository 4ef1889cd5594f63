/// What a route asks for beyond forwarding. Routes without one pay only for a nil check.
public final class RoutePolicy: Sendable {
  /// Each is nil for the proxy's default.
  public struct Limits: Sendable, Equatable {
    public var bodyBytes: Int64?
    public var connectSeconds: Int?
    /// The timeout while the backend accepts no more of the request.
    public var sendSeconds: Int?
    /// The timeout while the backend sends nothing, before or within its response.
    public var readSeconds: Int?
    public var attempts: Int?

    public init() {}
  }

  /// Called on an event loop before a backend is chosen, so it must not block.
  public typealias Filter = @Sendable (InspectedRequest) -> Verdict

  let limits: Limits
  /// Equal for routes with the same access control; nil for a public route. Without a filter, the route is closed.
  let protection: String?
  let filter: Filter?
  /// False if the filter passes every HTTPS request unchanged.
  let filtersHTTPS: Bool

  public init(limits: Limits = Limits(), protection: String?, filtersHTTPS: Bool = true, filter: Filter? = nil) {
    self.limits = limits
    self.protection = protection
    self.filtersHTTPS = filtersHTTPS
    self.filter = filter
  }
}

/// A header as text.
public typealias TextField = (name: String, value: String)

/// What a filter decides about one request.
public struct Verdict: Sendable {
  /// The proxy's own response; nil to forward the request.
  public var refusal: Refusal?
  /// Work that takes time. It runs in a task, which is cancelled if the client leaves, and its result replaces this.
  public var deferred: (@Sendable () async -> Verdict)?
  /// Another path and query for the backend.
  public var target: String?
  /// Request headers to drop, in any case and with any punctuation for `-`.
  public var droppedNames: [String] = []
  public var requestFields: [TextField] = []
  /// For any response. They replace the backend's headers of these names, except `Set-Cookie` and `Vary`.
  public var responseFields: [TextField] = []
  /// The same, for statuses below 400 only.
  public var successFields: [TextField] = []
  /// An object that the proxy releases when the response ends or the client leaves.
  public var permit: (any AnyObject & Sendable)?

  public init() {}

  public func refusing(_ refusal: Refusal, _ fields: [TextField] = []) -> Verdict {
    var verdict = self
    verdict.refusal = refusal
    verdict.responseFields += fields
    return verdict
  }
}
