import Foundation
import Linux

/// What the service prints from a moment on, read from systemd's journal.
struct ServiceJournal {
  /// At the service's last line that was read; nil while it has printed none.
  private var cursor: String?
  private static let journalctl = SystemProgram("journalctl")
  private static let cursorPrefix = "-- cursor: "
  /// By its name and not by its unit, which the journal can't tell of a process that has ended already.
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
