import EtcdMessages
import EtcdProto
import Logging
import MVCC
import Primitives
import Replica
import Synchronization

/// One member's part in a move, from its start until it may serve clients.
public final class MoveMember {
  /// The member's client URLs, which are etcd's until etcd stops.
  public struct ClientURLs {
    /// Whether another process listens on one of them. Throws for an address that can never be bound.
    public var areTaken: () throws -> Bool
    /// Binds all of them. Connections wait there until the member serves.
    public var listen: () async throws -> Void

    public init(areTaken: @escaping () throws -> Bool, listen: @escaping () async throws -> Void) {
      self.areTaken = areTaken
      self.listen = listen
    }
  }

  /// What the move needs of the program that it runs in.
  public struct Host: Sendable {
    /// The member's flags, which `martlet util move` compares with etcd's.
    public var flags: [String: String]?
    /// Whether a connection to the URL is refused.
    public var isRefused: @Sendable (String) async -> Bool = { _ in false }

    public init() {}
  }

  private let context: MoveContext
  private let clientURLs: ClientURLs
  private let socket: MoveSocket
  private var hasClientURLs: Bool = false
  private var leading: (term: Term, task: Task<Void, Never>)?
  /// The status that was last logged, and when.
  private var logged: (status: MoveStatus, time: ContinuousClock.Instant) = (MoveStatus(), .now)

  /// - Parameters:
  ///   - directory: the member's data directory.
  ///   - etcd: returns the settings for an etcd client. It is called for each new client, so that renewed certificates
  ///     are picked up.
  public init(
    replica: ReplicaService, directory: String, clientURLs: ClientURLs, host: Host = Host(), log: Logger,
    etcd: @escaping @Sendable () throws -> MessageClient.Settings
  ) throws {
    context = MoveContext(replica: replica, directory: directory, host: host, log: log, settings: etcd)
    self.clientURLs = clientURLs
    socket = try MoveSocket(directory: directory)
  }

  /// Returns when the move is done and the member has its client URLs.
  ///
  /// - Throws: `MoveFailure` if the member must stop; `CancellationError`.
  public func run() async throws {
    let probe = Task { [context] in
      await context.repeating("reading etcd's revision", every: .seconds(1)) { etcd in
        // Don't poll after the move: a member that restarts much later would reach the Martlet member that replaced
        // etcd.
        guard !context.replica.restrictions.contains(.catchingUp), context.state?.phase != .done else { return }
        let revision = try await etcd.head().revision
        context.etcdRevision.withLock { $0 = revision }
        let members = try await etcd.members()
        context.etcdPeerURLs.withLock { $0 = members.map(\.peerUrls) }
      }
    }
    defer {
      probe.cancel()
      leading?.task.cancel()
      socket.close()
    }
    do {
      while try await step() {
        let isIdle = context.state?.phase == .following && !socket.hasConnections
        try await Task.sleep(for: .milliseconds(isIdle ? 50 : 4))
      }
    } catch {
      // Wait for the leader's task, so that an interrupted cut-over lifts its fence.
      leading?.task.cancel()
      await leading?.task.value
      throw error
    }
  }

  /// - Returns: false when the member may serve.
  private func step() async throws -> Bool {
    let isCurrent = !context.replica.restrictions.contains(.catchingUp)
    let state = isCurrent ? context.state : nil
    lead(isWanted: isCurrent && state?.phase != .done)
    report(state)
    guard let state else {
      guard isCurrent, !context.replica.view.isPristine, context.state == nil else { return true }
      throw MoveFailure(
        "--move-from needs a new cluster, but this one has data of its own: give it an empty --data-dir")
    }
    if state.phase == .failed, hasClientURLs { throw MoveFailure("the move has failed: \(state.reason)") }
    let member = context.replica.identity.member
    let name = context.replica.status.members.first { $0.id == member }?.name ?? "\(member)"
    switch CutOverRules.step(
      of: member, in: state, isRequested: socket.isRequested(attempt: state.attempt), hasClientURLs: hasClientURLs)
    {
    case .wait: break
    case .acknowledge where state.phase == .following && (try? clientURLs.areTaken()) != true:
      await propose(.abort(attempt: state.attempt, reason: "etcd doesn't listen on the client URLs of \(name)"))
    case .acknowledge: await propose(.acknowledge(state.phase, attempt: state.attempt, member: member))
    case .abort: await propose(.abort(attempt: state.attempt, reason: "the command or the member \(name) was stopped"))
    case .takeClientURLs:
      guard try !clientURLs.areTaken() else { break }
      try await clientURLs.listen()
      hasClientURLs = true
    case .serve: return false
    }
    return true
  }

  /// The next step looks at the state again, so a failure needs no handling.
  private func propose(_ command: MoveCommand) async { try? await context.propose(command, in: .zero) }

  private func lead(isWanted: Bool) {
    let status = context.replica.status
    let term = isWanted && status.role == .leader ? status.term : nil
    guard term != leading?.term else { return }
    leading?.task.cancel()
    leading = term.map { term in (term, Task { [context] in await MoveLeader(context: context, term: term).run() }) }
  }

  private func report(_ state: MoveState?) {
    var status = MoveStatus()
    status.revision = context.revision
    status.etcdRevision = context.etcdRevision.withLock { $0 }
    status.problems = context.problems.withLock { $0.values.sorted() }
    status.hasClientURLs = hasClientURLs
    status.flags = context.host.flags
    status.etcdClusterID = state?.source
    if let state {
      (status.phase, status.attempt, status.reason) = (state.phase, state.attempt, state.reason)
      status.waitingFor = CutOverRules.missing(context.replica.status.members, in: state).map(\.name)
    }
    socket.exchange(status)
    context.etcdElectionTimeout.withLock { [timeout = socket.etcdElectionTimeout] in $0 = timeout }
    let isNews = (status.phase, status.attempt) != (logged.status.phase, logged.status.attempt)
    // Every restart after the move passes through `done`, so reaching that phase is not logged.
    guard isNews && status.phase != .done || logged.time.duration(to: .now) >= .seconds(10) else { return }
    let isKeptWaiting = status.isCommitted && !isNews
    context.log.log(level: status.phase == .failed ? .error : isKeptWaiting ? .warning : .info, "move: \(status)")
    logged = (status, .now)
  }
}
