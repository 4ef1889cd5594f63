import ClusterPlan
import HealthEvidence
import HostEnvironment
import Machines
import Synchronization

/// Reports a machine that serves a copy of this cluster at an address that this one has left. See `OnlyServerPlan`.
///
/// The addresses are asked in a task of their own. They are usually silent, which would delay the machine's records.
final class TwinWatch: Part {
  private static let interval: Duration = .seconds(15)

  private final class Answers: Sendable {
    let latest: Mutex<[ServerAnswer]> = Mutex([])
  }

  private let shape: ClusterShape
  private let history: HistoryWatch
  private let answers: Answers = Answers()
  private var task: Task<Void, any Error>?

  init(shape: ClusterShape, history: HistoryWatch) {
    self.shape = shape
    self.history = history
  }

  func start() {
    task = Task { [shape, history, answers] in try await TwinWatch.keepAsking(for: shape, history, into: answers) }
  }

  private static func keepAsking(for shape: ClusterShape, _ history: HistoryWatch, into answers: Answers) async throws {
    let probe: HistoryProbe = HistoryProbe(directory: shape.directory, shape.state)
    while case let urls = shape.state.possibleTwins(now: HistoryRecord.now), !urls.isEmpty {
      let found: [ServerAnswer] = await probe.ask(urls, quietFor: history.record.claim)
      answers.latest.withLock { $0 = found }
      try await Task.pause(for: interval)
    }
    answers.latest.withLock { $0 = [] }
  }

  var checks: [MachineCheck] {
    let problem: String =
      "is answered by a copy of this machine, so there are two clusters. Stop the machine whose data you don't need. "
      + "To add it to the other's cluster, run 'martlet leave --local' on it, and join it"
    return [
      MachineCheck { [shape, history, answers] _ in
        answers.latest.withLock { $0 }.filter {
          // A machine may have joined from that address since the start.
          ((try? MachineState(directory: shape.directory)) ?? shape.state).isTwin($0, of: history.record.claim)
        }.map { Attempt("the former address \($0.url)", problem: problem) }
      }
    ]
  }

  func waitUntilReady() {}
  func stop() { task?.cancel() }
}
