import MVCC
import Persistence
import Primitives
import Raft
import Replica
import SimulatedStorage
import Verification

/// A day of a store's operator, who copies, wipes, forces, salvages and restores members, with the usual mistakes.
///
/// `SimulatedWorld` has one history, and finds what timing does to it. Here disks and messages take no time, and the
/// histories are many. The members are the shipped cores with their `HistoryGuard`, and a start takes the steps of
/// `HistoryStart`. After each action the operator mends the cluster as the members advise.
///
/// ## What is checked
/// - No message passes between two lines of writes, which the day tells apart by what the operator did.
/// - No member stops that the action didn't give up, and a cluster with a quorum takes writes.
/// - A cluster that was replaced acknowledges nothing.
/// - Every acknowledged write is on every member in the end, except those that a restore gave up.
public final class OperatorDay {
  static let directory: String = "/data"
  static let logSettings: LogSettings = LogSettings(segmentBytes: 16 << 10, preparedSegments: 1)
  private static let actionCount: Int = 10
  /// A tick of the members.
  private static let step: Duration = .milliseconds(100)

  var random: RandomSource
  private(set) var now: Instant = Instant(nanoseconds: 1_000_000_000)
  let sites: [SimulatedSite] = (0..<8).map(SimulatedSite.init)
  /// The sites of the cluster that clients use.
  var production: [SimulatedSite] = []
  /// The keys that this cluster has acknowledged.
  var ledger: [UInt64] = []
  /// The sites whose members may stop by themselves during the current action.
  var givenUp: [SimulatedSite] = []
  /// The first member's data from when it was alone, until it is put back.
  var loneCopy: SimulatedSite.Data?
  let snapshotCount: UInt64?
  private var lastNumber: UInt64 = 100
  private let trace: (@Sendable (String) -> Void)?

  public init(seed: UInt64, trace: (@Sendable (String) -> Void)? = nil) {
    (random, self.trace) = (RandomSource(seed: seed ^ 0xDA7), trace)
    snapshotCount = seed.isMultiple(of: 2) ? 10 : nil
  }

  /// - Parameter favourite: an action that is drawn seven times in eight, so that its rare cases come sooner.
  /// - Returns: the actions that were performed.
  /// - Throws: `Violation`.
  @discardableResult
  public func run(favouring favourite: Action? = nil) throws -> [Action] {
    try found()
    var drawn: [Action] = []
    while drawn.count < Self.actionCount {
      let action: Action =
        favourite.flatMap { random.oneIn(8) ? nil : $0 }
        ?? Action.allCases[Int(random.below(UInt64(Action.allCases.count)))]
      note("the operator draws \(action)")
      if try perform(action) { drawn.append(action) }
      try mend()
      givenUp = []
    }
    return drawn
  }

  func note(_ text: @autoclosure () -> String) { trace?("day, \(now.nanoseconds / 1_000_000 - 1_000) ms: \(text())") }

  /// A number for a key, a line or a member, which is never used twice.
  func nextNumber() -> UInt64 {
    lastNumber += 1
    return lastNumber
  }

  // MARK: Time

  func pass(_ duration: Duration) throws {
    let end: Instant = now.advanced(by: duration)
    while now < end { try tick() }
  }

  func passAWhile() throws { try pass(.milliseconds(random.below(random.oneIn(4) ? 6_000 : 600))) }

  func wait(for what: String, within timeout: Duration = .seconds(30), _ isThere: () throws -> Bool) throws {
    let end: Instant = now.advanced(by: timeout)
    while try !isThere() {
      guard now < end else { throw Violation("the operator waits in vain for \(what)", now) }
      try tick()
    }
  }

  private func tick() throws {
    now = now.advanced(by: Self.step)
    for site in sites { site.process?.core.advance(to: now) }
    try settle()
    for site in sites where site.process != nil {
      // A link waits a quarter to half of a second between its attempts.
      if (now.nanoseconds / Self.step.wholeNanoseconds + UInt64(site.number)).isMultiple(of: 4) { try dial(from: site) }
      try keepHistory(of: site)
    }
  }

  /// Lets all members draw their conclusions, until none has anything left to do.
  func settle() throws {
    var isBusy: Bool = true
    while isBusy {
      isBusy = false
      for site in sites where try turn(of: site) { isBusy = true }
    }
  }

  private func turn(of site: SimulatedSite) throws -> Bool {
    guard let process = site.process else { return false }
    if let (file, _, _) = process.core.beginLoading() { process.core.finishLoading(process.disk.load(file)) }
    process.core.pump()
    let effects: Effects = process.core.takeEffects()
    let (failure, hasMaintenance): (ReplicaFailure?, Bool) = process.core.takeState()
    if let (view, status) = effects.published { (process.view, process.status) = (view, status) }
    if let job = effects.log { process.core.logWritten(process.disk.perform(job)) }
    for (peer, message) in effects.sends { try send(message, from: site, to: peer) }
    for (sink, replies) in effects.deliveries { sink.deliver(replies) }
    for task in effects.background { process.core.backgroundFinished(process.disk.perform(task)) }
    if let roster = effects.members { process.roster = roster }
    if let failure { try stopped(site, failure) }
    return !effects.isEmpty || hasMaintenance
  }

  // MARK: Clients

  /// Sends a request to a member, and returns the answer that it gives at once.
  func ask(_ site: SimulatedSite, _ request: (inout ReplicaCore, UInt64, any ReplySink) -> Void) throws -> Reply
    .Outcome?
  {
    guard let process = site.process, process.status.leader != nil else { return nil }
    let token: UInt64 = nextNumber()
    request(&process.core, token, process.sink)
    try settle()
    return process.sink.take().first { $0.token == token }?.outcome
  }

  /// - Returns: the key, if the member has acknowledged it.
  func put(at site: SimulatedSite) throws -> UInt64? {
    let key: UInt64 = nextNumber()
    var commands: [UInt8] = []
    ModelRequest.put(key: Self.bytes(of: key), value: []).protobuf.withUnsafeBytes {
      CommandBatch.append(.put, body: $0, to: &commands)
    }
    let outcome: Reply.Outcome? = try ask(site) { $0.submit(ProposalBatch(commands: commands, tokens: [$1], sink: $2)) }
    guard case .applied? = outcome else { return nil }
    return key
  }

  static func bytes(of key: UInt64) -> [UInt8] { Array("key-\(key)-".utf8) }

  /// Requires each of these members to take writes, and records those.
  func write(at members: [SimulatedSite]) throws {
    for site in members {
      try wait(for: "a write at \(site.url)") {
        guard site.process?.status.isReady == true, let key = try put(at: site) else { return false }
        ledger.append(key)
        return true
      }
    }
  }

  /// Tries to write at members that must acknowledge nothing, until they have stopped.
  func requireStop(of members: [SimulatedSite]) throws {
    try wait(for: "\(members.map(\.url)) to stop") {
      for site in members where try put(at: site) != nil {
        throw Violation("\(site.url) acknowledges a write that its operator's cluster will lack", now)
      }
      return members.allSatisfy { $0.process == nil }
    }
  }

  func checkLedger() throws {
    try write(at: production)
    try pass(Self.step * 2)
    for site in production {
      guard case .range(let records, _)? = site.process?.view?.answer(.range(ModelRange([0], end: [0]))) else {
        throw Violation("\(site.url) can't be read", now)
      }
      let keys: Set<[UInt8]> = Set(records.map(\.key))
      if let lost = ledger.first(where: { !keys.contains(Self.bytes(of: $0)) }) {
        throw Violation("\(site.url) lacks the acknowledged key \(lost)", now)
      }
    }
  }
}

extension ReplicaCore {
  /// Mutating, because a read through the class that holds the core copies the whole core.
  fileprivate mutating func takeState() -> (ReplicaFailure?, hasMaintenance: Bool) { (failure, hasMaintenance) }
}
