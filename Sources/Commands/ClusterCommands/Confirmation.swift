import Diagnostics
import Glibc
import Primitives

/// Asks a person at a terminal before data is destroyed. Scripts aren't asked.
enum Confirmation {
  static let pauseSeconds: Int = 10

  static var hasTerminal: Bool { isatty(STDIN_FILENO) == 1 && isatty(STDERR_FILENO) == 1 }

  /// - Parameter lines: say what will be destroyed. They are made only for a terminal.
  /// - Throws: unless the answer is yes.
  static func ask(_ lines: () throws -> [String]) throws {
    guard hasTerminal else { return }
    for line in try lines() { printError(LogLines.escaped(line)) }
    printError("This can't be undone. Type 'yes' to go on:")
    guard ["yes", "y"].contains(readLine()?.lowercased().filter { !$0.isWhitespace }) else {
      throw StartFailure("nothing was changed")
    }
  }

  /// Warns, and leaves time for Ctrl-C.
  ///
  /// A command that earlier releases ran without a question must not ask one: scripts that have a terminal would hang.
  static func pause(after warning: String) async throws {
    printError(LogLines.escaped(warning))
    printError("Going on in \(pauseSeconds) seconds; press Ctrl-C to cancel.")
    try await Task.sleep(for: .seconds(pauseSeconds))
  }
}
