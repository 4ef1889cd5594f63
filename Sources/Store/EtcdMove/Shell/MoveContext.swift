import EtcdMessages
import Logging
import MVCC
import Primitives
import Replica
import Synchronization

/// The state that one member's move tasks share: the member's replica, the settings for connecting to etcd, and the
/// status that the tasks report.
final class MoveContext: Sendable {
  let replica: ReplicaService
  let directory: String
  let log: Logger
  private let settings: @Sendable () throws -> MessageClient.Settings
  /// The current error messages, keyed by the name of the failing task.
  let problems: Mutex<[String: String]> = Mutex([:])
  let etcdRevision: Mutex<Int64?> = Mutex(nil)
  /// The peer URLs of each etcd member, from the last successful poll. etcd is polled every second.
  let etcdPeerURLs: Mutex<[[String]]> = Mutex([])
  /// Nil unless the cut-over's command has read it from etcd's flags.
  let etcdElectionTimeout: Mutex<Duration?> = Mutex(nil)
  let host: MoveMember.Host

  init(
    replica: ReplicaService, directory: String, host: MoveMember.Host, log: Logger,
    settings: @escaping @Sendable () throws -> MessageClient.Settings
  ) {
    self.replica = replica
    self.directory = directory
    self.host = host
    self.log = log
    self.settings = settings
  }

  var state: MoveState? { replica.view.move }
  var revision: Int64 { replica.view.revision.rawValue }

  // MARK: The log

  private final class Sink: ReplySink {
    let replies: AsyncStream<Reply>.Continuation
    init(_ replies: AsyncStream<Reply>.Continuation) { self.replies = replies }
    func deliver(_ batch: [Reply]) { for reply in batch { replies.yield(reply) } }
  }

  /// Returns when this member has applied the command.
  ///
  /// - Parameter term: the term of the leader that decided on the command; zero for a command that any member may
  ///   propose at any time.
  /// - Throws: `MoveFailure` if the store refused it, or its outcome is unknown.
  func propose(_ command: MoveCommand, in term: Term) async throws {
    guard let parts = command.logCommands(term: term, id: .random(in: 1 ... .max)) else {
      throw MoveFailure("an etcd revision is too large, or etcd has too many leases")
    }
    for part in parts {
      let (replies, continuation) = AsyncStream.makeStream(of: Reply.self)
      replica.submit(ProposalBatch(commands: part, tokens: [0], sink: Sink(continuation)))
      var iterator = replies.makeAsyncIterator()
      switch await iterator.next()?.outcome {
      case .applied(let result, _) where MoveCommand.isAccepted(result): continue
      case .applied: throw MoveFailure("the state of the move changed while a step was being committed")
      case .failed(let error):
        throw MoveFailure("the members did not commit a step of the move (\(error))").caused(by: error)
      default: throw CancellationError()
      }
    }
  }

  // MARK: etcd

  /// Creates a new etcd client. The caller must close it.
  ///
  /// - Parameter turn: which endpoint is tried first.
  func connect(turn: Int = 0) throws -> EtcdSource {
    var settings = try settings()
    let first = turn % settings.endpoints.count
    settings.endpoints = Array(settings.endpoints[first...] + settings.endpoints[..<first])
    return EtcdSource(client: MessageClient(settings), clusterID: state?.source)
  }

  /// Makes a call at all endpoints at once, so that a hung member of etcd doesn't delay it at the others.
  ///
  /// - Returns: whether it succeeded at any.
  @discardableResult
  func callEverywhere(_ call: @escaping @Sendable (EtcdSource) async throws -> Void) async -> Bool {
    guard var settings = try? settings() else { return false }
    (settings.connectTimeout, settings.callTimeout) = (MoveLimits.probeTimeout, MoveLimits.probeTimeout)
    return await withTaskGroup(of: Bool.self) { group in
      for endpoint in settings.endpoints {
        var single = settings
        single.endpoints = [endpoint]
        let etcd = EtcdSource(client: MessageClient(single), clusterID: state?.source)
        group.addTask {
          defer { etcd.client.close() }
          return (try? await call(etcd)) != nil
        }
      }
      defer { group.cancelAll() }
      return await group.contains(true)
    }
  }

  /// Runs `step` again and again until the task is cancelled. After a failure it gets a new client, which begins with the
  /// next endpoint.
  ///
  /// - Parameter name: what the task does, for the operator.
  func repeating(_ name: String, every interval: Duration, _ step: (EtcdSource) async throws -> Void) async {
    defer { problems.withLock { $0[name] = nil } }
    var turn = 0
    var pause = Duration.zero
    while (try? await Task.sleep(for: pause)) != nil {
      let start = ContinuousClock.now
      do {
        let etcd = try connect(turn: turn)
        defer { etcd.client.close() }
        while etcd.clusterID == state?.source {
          try await step(etcd)
          clearProblem(name)
          try await Task.sleep(for: interval)
        }
      } catch {
        if !Task.isCancelled { report(error, name) }
        turn += 1
        pause = start.duration(to: .now) > .seconds(2) ? .zero : min(pause * 2 + .milliseconds(50), .seconds(2))
      }
    }
  }

  func clearProblem(_ name: String) {
    if problems.withLock({ $0.removeValue(forKey: name) }) != nil { log.info("\(name) works again") }
  }

  private func report(_ error: any Error, _ name: String) {
    // After the commit etcd is expected to stop, so errors are not reported.
    guard state?.phase != .committed, state?.phase != .done else { return }
    let problem = "\(name) fails: \(error)"
    if problems.withLock({ $0.updateValue(problem, forKey: name) }) != problem { log.warning("\(problem)") }
  }
}
