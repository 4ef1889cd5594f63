import CEL
import KubeCEL

extension FunctionTable {
  /// What rules and policies may call. Source: Kubernetes, "Common Expression Language in Kubernetes", "CEL libraries".
  public static let kubernetes = FunctionTable(kubernetesFunctions)

  static let kubernetesFunctions: [Function] = valueFunctions + access
}

/// Lets expressions name time zones. See `TimeZones.use`.
public func useTimeZones(_ offset: @escaping @Sendable (_ name: String, _ secondsSinceEpoch: Int64) -> Int?) {
  TimeZones.use(offset)
}
