/// `sessionAffinity: ClientIP` for one service port: the target that each client had last.
struct SessionAffinity {
  enum Limits {
    /// The maximum number of clients remembered. Beyond it, the least recently seen half is evicted. The kernel's sets
    /// have the same limit.
    static let clients = 65_536
  }

  private struct Entry {
    var target: ServicePort.Target
    var time: ContinuousClock.Instant
  }

  private var entries: [String: Entry] = [:]

  /// - Parameter seconds: how long a client stays after its last connection.
  func target(
    of client: String, seconds: Int64, now: ContinuousClock.Instant
  ) -> ServicePort.Target? {
    guard let entry = entries[client], entry.time.duration(to: now) < .seconds(seconds) else { return nil }
    return entry.target
  }

  mutating func remember(_ target: ServicePort.Target, for client: String, now: ContinuousClock.Instant) {
    if entries[client] == nil, entries.count >= Limits.clients {
      let times = entries.values.map(\.time).sorted()
      let middle = times[times.count / 2]
      entries = entries.filter { $0.value.time > middle }
    }
    entries[client] = Entry(target: target, time: now)
  }

  mutating func forget(_ client: String) { entries[client] = nil }
}
