import Foundation
import Linux

/// Reads the service's output from systemd's journal, starting at the moment this value is created.
struct ServiceJournal {
  /// The journal cursor of the last line read; nil until the service has printed a line.
  private var cursor: String?
  private static let journalctl = SystemProgram("journalctl")
  private static let cursorPrefix = "-- cursor: "
  /// Filters by identifier, not by unit: the journal can't determine the unit of a process that has already exited.
  ///
  /// Every read has this filter, the first too: in systemd 252, `--after-cursor` skips the first matching line when the
  /// cursor is at a line that doesn't match.
  private static let filter: [String] = ["--identifier=martlet", "_UID=0"]

  init() { _ = read(["--lines=1"]) }

  /// The lines since the last call; none where there is no journal.
  mutating func newLines() -> [String] { read(cursor.map { ["--after-cursor=\($0)"] } ?? []) }

  private mutating func read(_ range: [String]) -> [String] {
    try? Self.journalctl.run(["--sync"])
    let output = try? Self.journalctl.output(
      ["--quiet", "--no-pager", "--output=cat", "--show-cursor"] + Self.filter + range)
    var lines = String(decoding: output ?? Data(), as: UTF8.self).split(separator: "\n").map(String.init)
    if let last = lines.last, last.hasPrefix(Self.cursorPrefix) {
      cursor = String(lines.removeLast().dropFirst(Self.cursorPrefix.count))
    }
    return lines
  }
}
