/// How a member serves its clients. The defaults are those of the flags.
public struct StoreOperation: Sendable {
  public var maximumStreams: Int = 20_000
  public var watchProgressInterval: Duration = .seconds(600)
  public var listenMetrics: [Endpoint] = []
  public var listenHTTP: [Endpoint] = []
  public var servesGateway: Bool = true
  public var minimumPingInterval: Duration = .seconds(5)
  /// Nil for never.
  public var keepAliveInterval: Duration? = .seconds(60)
  public var keepAliveTimeout: Duration = .seconds(20)
  public var isSynced: Bool = true
  public var timesCalls: Bool = false
  /// `--bump-revision`: how many revisions a new history skips; nil for as many as it takes.
  public var revisionBump: Int64?
  /// The settings that were given but have no effect, with the reasons; empty if there are none.
  public var leftOut: String = ""

  public init() {}
}
