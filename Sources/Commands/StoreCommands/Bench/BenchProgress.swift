import EtcdTools
import Foundation
import LoadGenerator
import Synchronization

/// The progress of a load on standard error: a bar in a terminal, elsewhere a line a second.
final class BenchProgress: Sendable {
  private static let barWidth: Int = 20
  private static let eraseLine: String = "\r\u{1B}[K"

  private let load: WriteLoad
  private let isTerminal: Bool = isatty(STDERR_FILENO) == 1
  private let interrupted: Atomic<Bool> = Atomic(false)
  /// The whole seconds at the last line.
  private let printed: Atomic<Int> = Atomic(-1)

  init(_ load: WriteLoad) { self.load = load }

  var isInterrupted: Bool { interrupted.load(ordering: .relaxed) }

  func interrupt() { interrupted.store(true, ordering: .relaxed) }

  /// - Returns: whether the load shall go on.
  func show(_ progress: LoadProgress) -> Bool {
    let fraction = load.fraction(progress)
    let line = String(format: "%3.0f%% ", fraction * 100) + progress.description
    if isTerminal {
      let done = Int(fraction * Double(Self.barWidth))
      let bar = String(repeating: "█", count: done) + String(repeating: "░", count: Self.barWidth - done)
      CtlOutput.write(Array("\(Self.eraseLine)\(bar) \(line)".utf8), to: STDERR_FILENO)
    } else if printed.exchange(Int(progress.seconds), ordering: .relaxed) != Int(progress.seconds) {
      CtlOutput.complain(line)
    }
    return !isInterrupted
  }

  func clear() {
    if isTerminal { CtlOutput.write(Array(Self.eraseLine.utf8), to: STDERR_FILENO) }
  }
}
