import HTTP2

/// Counts of one event loop, written there and nowhere else; summed when someone asks.
struct LoopMetrics: Sendable {
  static let codes = 17

  /// Calls begun, by method.
  var started = [UInt64](repeating: 0, count: EtcdMethod.allCases.count)
  /// Calls ended, by method and status.
  var handled = [UInt64](repeating: 0, count: EtcdMethod.allCases.count * codes)
  /// Messages of streaming calls that came, and that went, by method; a unary call has one of each.
  var streamedIn = [UInt64](repeating: 0, count: EtcdMethod.allCases.count)
  var streamedOut = [UInt64](repeating: 0, count: EtcdMethod.allCases.count)
  /// Calls begun, by what their clients speak.
  var clientRequests = ClientRequests()
  var requestTimes = RequestTimes()
  var healthChecks = HealthChecks()
  /// How long calls took, by method; empty unless they are timed.
  var durations: [CallDurations] = []
  var receivedBytes: UInt64 = 0
  var sentBytes: UInt64 = 0
  var connections = 0
  /// Of all loops, and only in their sum.
  var clientBufferBytes: Int = 0
  var watchStreams = 0
  var watchers = 0
  /// Watchers that are reading the past, or wait until their clients have read.
  var slowWatchers = 0
  /// Events sent, once for each watcher that got them.
  var watchEvents: UInt64 = 0
  /// Leases that got their whole time again.
  var renewals: UInt64 = 0
  /// Questions after the member's health at `/health`, by what they were told.
  var healthyAnswers: UInt64 = 0
  var unhealthyAnswers: UInt64 = 0

  @inline(__always)
  mutating func count(_ method: EtcdMethod, _ code: GRPCStatus.Code) {
    handled[method.rawValue &* Self.codes &+ code.rawValue] &+= 1
  }

  /// Messages that came in calls of a method.
  func received(_ method: EtcdMethod) -> UInt64 {
    method.shape == .bidirectional ? streamedIn[method.rawValue] : started[method.rawValue]
  }

  /// Calls of a method that were answered with what they asked for.
  func succeeded(_ method: EtcdMethod) -> UInt64 {
    handled[method.rawValue * Self.codes + GRPCStatus.Code.ok.rawValue]
  }

  /// Messages that answered calls of a method.
  func sent(_ method: EtcdMethod) -> UInt64 {
    method.shape == .unary ? succeeded(method) : streamedOut[method.rawValue]
  }

  mutating func add(_ other: LoopMetrics) {
    for index in started.indices { started[index] &+= other.started[index] }
    for index in handled.indices { handled[index] &+= other.handled[index] }
    for index in streamedIn.indices { streamedIn[index] &+= other.streamedIn[index] }
    for index in streamedOut.indices { streamedOut[index] &+= other.streamedOut[index] }
    clientRequests.add(other.clientRequests)
    requestTimes.add(other.requestTimes)
    healthChecks.add(other.healthChecks)
    if durations.isEmpty {
      durations = other.durations
    } else {
      for index in other.durations.indices { durations[index].add(other.durations[index]) }
    }
    receivedBytes &+= other.receivedBytes
    sentBytes &+= other.sentBytes
    connections += other.connections
    watchStreams += other.watchStreams
    watchers += other.watchers
    slowWatchers += other.slowWatchers
    watchEvents &+= other.watchEvents
    renewals &+= other.renewals
    healthyAnswers &+= other.healthyAnswers
    unhealthyAnswers &+= other.unhealthyAnswers
  }
}
