import KubeAPI
import Logging
import SimulatedMachines

/// The promises of `Docs/Reference/Guarantees.md`.
enum Guarantee: String {
  case oneEffect = "One request, one effect"
  case dataStays = "Data stays"
  case atMostOne = "At most one"
  case exactCounts = "Exact counts"
  case owners = "Owners"
  case watches = "Watches"
  case noStaleDecision = "No stale decision"
  case reasons = "No deletion without a reason"
  case workloadRules = "Workloads keep their rules"
  case convergence = "Convergence"
  case verdict = "A true verdict"
}

/// What happened in a run, and the first promise that it broke.
final class Story: @unchecked Sendable {
  private enum Limits {
    static let writes: Int = 16
    static let faults: Int = 10
    static let lineLength: Int = 220
  }

  /// Prints every fault, write and log line as it happens.
  var isTracing: Bool = false
  private(set) var report: String?
  private(set) var writes: [Write] = []
  private(set) var faults: [(time: Duration, text: String)] = []
  /// When the first fault began that can delay the control plane's caches or requests, or that sets a clock.
  private(set) var firstDelay: Duration?
  /// The names of the machines that have had a fault of their own.
  var troubledMachines: Set<String> = []

  func noteDelay() { firstDelay = firstDelay ?? world.uptime }

  var log: Logger { Logger(label: "") { _ in TraceLog(story: self) } }

  func trace(_ text: @autoclosure () -> String) { if isTracing { print(world.uptime.clockText, text()) } }

  func note(fault: String) {
    faults.append((world.uptime, "FAULT " + fault))
    trace("FAULT " + fault)
  }

  func note(_ write: Write) {
    if write.kind == "Lease", write.old["spec"]["holderIdentity"] == write.new["spec"]["holderIdentity"] { return }
    writes.append(write)
    trace(write.text)
  }

  /// Ends the run unless a promise holds.
  ///
  /// - Parameter subject: the report shows the last writes of this object, and of others of its application.
  func check(_ holds: Bool, _ guarantee: Guarantee, _ subject: some ObjectView, _ message: @autoclosure () -> String) {
    guard !holds, report == nil else { return }
    let related: [Write] = writes.filter { $0.object.app == subject.app && $0.key.namespace == subject.namespace }
    let lines: [(time: Duration, text: String)] =
      faults.suffix(Limits.faults) + related.suffix(Limits.writes).map { ($0.time, $0.text) }
    report = lines.sorted { $0.time < $1.time }.reduce(
      "\(guarantee.rawValue): \(subject.object["kind"].string ?? "") \(subject.key) \(message())"
    ) { $0 + "\n  \($1.time.clockText) \($1.text.prefix(Limits.lineLength))" }
    world.isStopped = true
  }

  func failOnError(_ main: () async throws -> Void) async {
    do { try await main() } catch {
      report = report ?? "\(world.current.name) ended: \(error)"
      world.isStopped = true
    }
  }
}

private struct TraceLog: LogHandler {
  let story: Story
  var metadata: Logger.Metadata = [:]
  var logLevel: Logger.Level {
    get { story.isTracing ? .info : .critical }
    set {}
  }

  subscript(metadataKey key: String) -> Logger.Metadata.Value? {
    get { metadata[key] }
    set { metadata[key] = newValue }
  }

  func log(event: LogEvent) { story.trace("\(world.current.name) logs: \(event.message) \(event.metadata ?? [:])") }
}

extension Write {
  var text: String {
    let sender: String = (request?.client.name ?? "an API server") + (isLate ? " (late)" : "")
    if isCreation || isRemoval { return "\(sender) \(isCreation ? "creates" : "removes") \(kind) \(key)" }
    return "\(sender) updates \(kind) \(key): " + changedFields.joined(separator: " ")
  }

  /// With their new values. Times of heartbeats and transitions are left out.
  var changedFields: [String] { Self.changes(from: old, to: new, of: "") }

  private static func changes(from old: Value, to new: Value, of field: String) -> [String] {
    if old == new || field == "resourceVersion" || field.hasPrefix("last") && field != "lastScheduleTime" { return [] }
    switch field {
    case "conditions":
      return new.elements.filter { now in
        !old.elements.contains { $0["type"] == now["type"] && $0["status"] == now["status"] }
      }
      .map { "\($0["type"].string ?? "")=\($0["status"].string ?? "")" }
    case "containerStatuses": return new.elements.flatMap { $0["state"].members.map { "container=\($0.key)" } }
    case "ownerReferences": return ["owners=\(new.elements.map { $0["name"] })"]
    default:
      guard new.object != nil else { return ["\(field)=\(new.jsonString.prefix(60))"] }
      return Set((old.members + new.members).map(\.key)).sorted().flatMap {
        changes(from: old[$0], to: new[$0], of: $0)
      }
    }
  }
}

extension Duration {
  /// Seconds with three decimals.
  var clockText: String {
    "\(components.seconds).\(String(1_000 + components.attoseconds / 1_000_000_000_000_000).dropFirst())"
  }
}
