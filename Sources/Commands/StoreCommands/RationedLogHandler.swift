import Logging
import Synchronization
import TransportSecurity

/// Rate-limits each of a member's warnings and errors. They can repeat endlessly: a slow disk makes every write slow,
/// and a misconfigured peer keeps reconnecting.
struct RationedLogHandler: LogHandler {
  var base: any LogHandler

  /// By message. Messages are constants, which bounds the table.
  private static let rations: Mutex<[String: LogRation]> = Mutex([:])

  var metadata: Logger.Metadata {
    get { base.metadata }
    set { base.metadata = newValue }
  }

  var logLevel: Logger.Level {
    get { base.logLevel }
    set { base.logLevel = newValue }
  }

  subscript(metadataKey key: String) -> Logger.Metadata.Value? {
    get { base[metadataKey: key] }
    set { base[metadataKey: key] = newValue }
  }

  func log(event: LogEvent) {
    guard event.level == .warning || event.level == .error else { return base.log(event: event) }
    let ration = Self.rations.withLock { rations in
      let ration = rations["\(event.message)"] ?? LogRation()
      rations["\(event.message)"] = ration
      return ration
    }
    guard let leftOut = ration.take() else { return }
    var event = event
    if leftOut > 0 { event.metadata = (event.metadata ?? [:]).merging(["lines-not-logged": "\(leftOut)"]) { $1 } }
    base.log(event: event)
  }
}
