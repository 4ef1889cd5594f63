import Diagnostics
import Glibc
import Primitives

/// Asks a person at a terminal before data is destroyed. Scripts aren't asked.
enum Confirmation {
  /// - Parameter lines: say what will be destroyed. They are made only for a terminal.
  /// - Throws: unless the answer is yes.
  static func ask(_ lines: () throws -> [String]) throws {
    guard isatty(STDIN_FILENO) == 1, isatty(STDERR_FILENO) == 1 else { return }
    for line in try lines() { printError(LogLines.escaped(line)) }
    printError("This can't be undone. Type 'yes' to go on:")
    guard ["yes", "y"].contains(readLine()?.lowercased().filter { !$0.isWhitespace }) else {
      throw StartFailure("nothing was changed")
    }
  }
}
