import TestKit
import Testing

/// `Scripts/find-bugs/lint-words`, in a repository whose only commit uses some of the refused words.
@Suite(.needs("python", "git")) struct WordLintTests {
  /// Renames the old file, writes `line` to `file`, and returns the lint's output and exit status.
  private func lint(_ file: String, _ line: String, since commit: String = "HEAD") throws -> String {
    let script = #"""
      work=$(mktemp -d); trap 'rm -rf "$work"' EXIT; cd "$work"
      export GIT_CONFIG_GLOBAL=/dev/null
      install -D "$0/Scripts/find-bugs/lint-words" Scripts/find-bugs/lint-words
      echo 'let roster = ClusterRoster(authority, patience)  // Made anew.' >Old.swift
      git init -q; git add .; git -c user.name=test -c user.email=test@example.com commit -qm old
      git mv Old.swift Renamed.swift
      printf '%s\n' "$2" >"$1"
      Scripts/find-bugs/lint-words "$3" 2>&1 || echo "status $?"
      """#
    return try Program(path: "/bin/bash").run(["-ec", script, Peers.repository, file, line, commit]).output
  }

  @Test(arguments: [
    ("a.md", "The authority signs.", "authority"),
    ("a.md", "Custom kinds work.", "Custom kinds"),
    ("a.swift", "start()  // Starts anew.", "anew"),
    ("a.swift", "if late { fail(\"no roster\") }", "roster"),
    ("a.swift", "  prints the whole roster.", "roster"),
    ("a.swift", "let patience = 3", "patience"),
    ("a.swift", "wait(joinPatience: 3)", "Patience"),
    ("a.py", "add_cable()", "cable"),
    ("script", "# Runs on made machines.", "made machines"),
    ("script", "# Tells the error.", "Tells"),
  ])
  func refuses(file: String, line: String, word: String) throws {
    let output = try lint(file, line)
    #expect(output.hasPrefix("\(file):1: instead of '\(word)', say ") && output.hasSuffix("status 1\n"))
  }

  @Test(arguments: [
    ("a.swift", "    let roster = ClusterRoster(authority, patience)  // Made anew."),
    ("a.swift", "if let roster { join(ClusterRoster(authority: ca), \"after \\(patience) s\") }"),
    ("a.md", "Set :authority, certificate-authority-data or `patience` where applicable."),
    ("a.md", "The UID tells two pods apart. The CRC tells damage from a wrong key."),
    ("a.py", "# Pull the power cable. lint-words: allow"),
  ])
  func accepts(file: String, line: String) throws {
    #expect(try lint(file, line) == "words: no findings\n")
  }

  @Test func aMissingCommitFailsTheCheck() throws {
    let output = try lint("a.md", "Fine.", since: "missing")
    #expect(output.contains("git grep failed") && output.hasSuffix("status 1\n"))
  }
}
