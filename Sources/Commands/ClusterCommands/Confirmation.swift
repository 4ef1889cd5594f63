import Diagnostics
import Glibc
import Primitives

/// Asks a person at a terminal before data is destroyed.
enum Confirmation {
  static var hasTerminal: Bool { isatty(STDIN_FILENO) == 1 }

  /// - Parameter lines: say what will be destroyed. They are made only for a terminal.
  /// - Throws: unless the answer is yes.
  static func ask(_ lines: () throws -> [String]) throws {
    guard hasTerminal else { return }
    let question: [String] = try lines().map { LogLines.escaped($0) } + ["This can't be undone. Type 'yes' to go on:"]
    for line in question { printError(line) }
    // Standard error may lead to a file, where the person would not see the question.
    if isatty(STDERR_FILENO) != 1 {
      let text: String = question.joined(separator: "\n") + "\n"
      _ = write(STDIN_FILENO, text, text.utf8.count)
    }
    guard ["yes", "y"].contains(readLine()?.lowercased().filter { !$0.isWhitespace }) else {
      throw StartFailure("nothing was changed")
    }
  }

  /// Asks at a terminal, and refuses a script, which must give `--yes`.
  static func require(_ warning: String) throws {
    guard hasTerminal else { throw StartFailure("\(warning) Nothing was changed; to go on, repeat this with --yes") }
    try ask { [warning] }
  }
}
