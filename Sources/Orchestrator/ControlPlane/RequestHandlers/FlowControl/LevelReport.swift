import HTTPServer
import KubeAPI

/// A priority level at one moment, for the pages below `/debug/api_priority_and_fairness`. Pure.
///
/// The pages have kube-apiserver's columns, misspelling included, because scripts select them by name.
struct LevelReport: Sendable {
  enum Limits {
    /// A level may have millions of queues. Beyond this index, only those in use are listed.
    static let idleQueues: Int = 1_024
  }

  /// A request in a queue.
  struct Request: Sendable {
    let schema: String
    /// What its flow is known by: a user, a namespace, or nothing.
    let distinguisher: String
    let user: String
    let info: RequestInfo
    let arrival: Timestamp
  }

  struct Queue: Sendable {
    var waiting: [Request] = []
    var executing: Int = 0
    /// Seconds of service, by which the next seat is given.
    var served: Double = 0
  }

  let name: String
  let queueCount: Int
  /// Only those in use, by index.
  let queues: [Int: Queue]
  var executing: Int = 0
  var dispatched: Int = 0
  var refused: [PriorityLevel.Refusal: Int] = [:]

  /// - Returns: nil for a path that is none of the pages.
  static func page(_ target: RequestTarget, of levels: [LevelReport]) -> String? {
    let levels: [LevelReport] = levels.sorted { $0.name < $1.name }
    switch target.segments.dropFirst(2).joined(separator: "/") {
    case "dump_priority_levels":
      let header: String =
        "ActiveQueues IsIdle IsQuiescing WaitingRequests ExecutingRequests DispatchedRequests RejectedRequests "
        + "TimedoutRequests CancelledRequests"
      return table(header, levels.map(\.summary))
    case "dump_queues":
      let header: String =
        "Index PendingRequests ExecutingRequests SeatsInUse NextDispatchR InitialSeatsSum MaxSeatsSum TotalWorkSum"
      return table(header, levels.flatMap(\.queueRows))
    case "dump_requests":
      let isDetailed: Bool = target.value(of: "includeRequestDetails")?.isEmpty == false
      let header: String =
        "FlowSchemaName QueueIndex RequestIndexInQueue FlowDistingsher ArriveTime InitialSeats FinalSeats "
        + "AdditionalLatency StartTime"
        + (isDetailed ? " UserName Verb APIPath Namespace Name APIVersion Resource SubResource" : "")
      return table(header, levels.flatMap { $0.requestRows(isDetailed: isDetailed) })
    default: return nil
    }
  }

  private var summary: [String] {
    let lengths: [Int] = queues.values.map(\.waiting.count).filter { $0 > 0 }
    let counts: [Int] = [
      lengths.reduce(0, +), executing, dispatched, refused.values.reduce(0, +), refused[.timeOut] ?? 0,
      refused[.cancelled] ?? 0,
    ]
    return [name, "\(lengths.count)", "\(lengths.isEmpty && executing == 0)", "false"] + counts.map { "\($0)" }
  }

  private var queueRows: [[String]] {
    Set(0..<max(0, min(queueCount, Limits.idleQueues))).union(queues.keys).sorted().map { (index: Int) -> [String] in
      let queue: Queue = queues[index] ?? Queue()
      let (waiting, executing): (String, String) = ("\(queue.waiting.count)", "\(queue.executing)")
      let work: String = Self.seatSeconds(Double(queue.waiting.count) * PriorityLevel.estimate)
      return [name, "\(index)", waiting, executing, executing, Self.seatSeconds(queue.served), waiting, waiting, work]
    }
  }

  private func requestRows(isDetailed: Bool) -> [[String]] {
    var rows: [[String]] = []
    for (index, queue) in queues.sorted(by: { $0.key < $1.key }) {
      for (place, request) in queue.waiting.enumerated() {
        let info: RequestInfo = request.info
        let version: String = GroupVersion(group: info.group, version: info.version).apiVersion
        let details: [String] = [
          request.user, info.verb, info.path, info.namespace, info.name, version, info.resource, info.subresource,
        ]
        // A request that hasn't started has Go's zero time.
        let row: [String] = [
          name, request.schema, "\(index)", "\(place)", request.distinguisher, request.arrival.microDescription, "1",
          "0", "0s", "0001-01-01T00:00:00Z",
        ]
        rows.append(isDetailed ? row + details : row)
      }
    }
    return rows
  }

  private static func seatSeconds(_ seconds: Double) -> String {
    let units: Int = Int((min(max(seconds, 0), 1e9) * 1e8).rounded())
    return "\(units / 100_000_000).\(String(100_000_000 + units % 100_000_000).dropFirst())ss"
  }

  /// Aligns comma-separated cells. The first column is always the level's name.
  private static func table(_ header: String, _ rows: [[String]]) -> String {
    let names: [String] = ["PriorityLevelName"] + header.split(separator: " ").map(String.init)
    // Clients choose paths and names. Escaping keeps them from forging rows, and the cut from widening all others.
    let rows: [[String]] =
      [names] + rows.map { $0.map { String(quoted(String($0.unicodeScalars.prefix(256))).dropFirst().dropLast()) } }
    let widths: [Int] = names.indices.map { column in rows.map { $0[column].count }.max() ?? 0 }
    let lines: [String] = rows.map { (row: [String]) -> String in
      let padded: [String] = zip(row.dropLast(), widths).map {
        $0 + "," + String(repeating: " ", count: $1 - $0.count + 1)
      }
      return padded.joined() + (row.last ?? "")
    }
    return lines.joined(separator: "\n")
  }
}
