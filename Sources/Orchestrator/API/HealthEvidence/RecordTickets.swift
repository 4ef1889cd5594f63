import KubeAPI

/// Keeps a record that was held up, in a partition or in a stopped server's socket, from passing for a fresh one.
///
/// Each answer of a server has a ticket with that server's own time, and the next record must show it. So the server
/// knows that the record was sent since then, without asking the machine's clock.
public struct RecordTickets: Sendable {
  /// Longer than the pause between two records, so that at rest none is sent twice.
  private static let validity: Duration = .seconds(16)

  /// Tells this run of the server from its earlier ones.
  private let instance: UInt64

  public init(instance: UInt64) { self.instance = instance }

  /// - Parameter now: a time of the server's clock that is never set.
  public func ticket(at now: Duration) -> String { "\(instance)-\(now.components.seconds)" }

  public func isValid(_ ticket: String?, at now: Duration) -> Bool {
    let words: [Substring] = ticket?.split(separator: "-") ?? []
    guard words.count == 2, UInt64(words[0]) == instance, let issued = UInt32(words[1]) else { return false }
    return (.zero...Self.validity).contains(now - .seconds(issued))
  }

  /// Sends a record, and once more if the server has found its ticket too old.
  ///
  /// - Parameters:
  ///   - ticket: that of this server's last answer.
  ///   - send: returns the server's answer to a record; nil if there is none.
  /// - Returns: the last answer, whose `ticket` is the one to show next.
  public static func deliver(_ record: Value, ticket: Value, send: (Value) async -> Value?) async -> Value? {
    var body: Value = record
    body["ticket"] = ticket
    guard let answer = await send(body) else { return nil }
    guard answer["accepted"] == false else { return answer }
    body["ticket"] = answer["ticket"]
    return await send(body)
  }
}
