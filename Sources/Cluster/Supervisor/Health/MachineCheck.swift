import CLinux
import Foundation
import HTTP1Client
import HealthEvidence
import Synchronization

/// Something that a part tries in each round of the ``MachineReporter``. The checks of a round run side by side.
struct MachineCheck: Sendable {
  /// For one answer. It covers two transmissions of a packet.
  static let timeout: Duration = .seconds(3)

  /// Gets the API's last plan; nil while no API server has sent one. Must return within a few timeouts.
  let run: @Sendable (MachinePlan?) async -> [Attempt]
}

/// Runs work that may block for ever, such as a call to a dead disk, on a thread of its own. At most one such thread
/// exists at a time.
final class BlockingWork: Sendable {
  private let isRunning: Atomic<Bool> = Atomic(false)

  /// - Parameter network: the descriptor of the network namespace to work in; nil for the machine's.
  /// - Returns: nil if this work, or that of an earlier call, hasn't ended in time.
  func run<Answer: Sendable>(
    within timeout: Duration, in network: Int32? = nil, _ work: @escaping @Sendable () -> Answer
  ) async -> Answer? {
    guard !isRunning.exchange(true, ordering: .acquiring) else { return nil }
    let (answers, sink) = AsyncStream.makeStream(of: Answer.self)
    Thread.detachNewThread { [self] in
      let isInPlace: Bool = network.map { clinux_setns($0, CLINUX_NEW_NETWORK) == 0 } ?? true
      let answer: Answer? = isInPlace ? work() : nil
      isRunning.store(false, ordering: .releasing)
      if let answer { sink.yield(answer) }
      sink.finish()
    }
    return await within(timeout) { await answers.first { _ in true } } ?? nil
  }
}
