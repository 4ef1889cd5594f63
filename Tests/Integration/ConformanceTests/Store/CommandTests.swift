import Foundation
import TestKit
import Testing

extension StoreConformance {
  /// Every command of etcdctl's is in the table of `Docs/Reference/EtcdCompatibility.md`, and the binary has those that the table
  /// says it has, with all of their flags.
  @Suite(.serialized) struct Commands {
    struct Row {
      /// Such as "etcdctl lease grant"; nil where etcd has none.
      var theirs: String?
      /// Such as "martlet ctl lease grant".
      var ours: String?
    }

    static let rows: [Row] = {
      let text = try? String(contentsOfFile: "\(Peers.repository)/Docs/Reference/EtcdCompatibility.md", encoding: .utf8)
      let section = (text ?? "").components(separatedBy: "\n## Commands\n").last?
        .components(separatedBy: "\n## ").first
      return (section ?? "").split(separator: "\n").compactMap { line in
        let cells = line.split(separator: "|").map { $0.trimmingCharacters(in: .whitespaces) }
        guard cells.count == 3, cells[0].hasPrefix("`") || cells[1].hasPrefix("`") else { return nil }
        func command(_ cell: String) -> String? { cell == "none" ? nil : cell.replacing("`", with: "") }
        return Row(theirs: command(cells[0]), ours: command(cells[1]))
      }
    }()

    @Test("The program has each command of the table")
    func theTableIsTrue() throws {
      #expect(Self.rows.count > 10)
      for row in Self.rows {
        guard let ours = row.ours else { continue }
        #expect(try help(ours).contains("USAGE: \(ours)"), "\(ours)")
      }
    }

    @Test("Each command of etcdctl exists, with each of its flags", .needs("etcdctl"))
    func theTableIsComplete() throws {
      let list = try theirHelp([]).components(separatedBy: "COMMANDS:").last?
        .components(separatedBy: "OPTIONS:").first
      let commands = (list ?? "").split(separator: "\n")
        .compactMap { $0.split(separator: "\t").first.map(String.init) }
        .filter { !$0.allSatisfy(\.isWhitespace) && $0 != "help" && !$0.hasPrefix("completion") }
      #expect(commands.count > 40)
      for command in commands {
        let ours = try help("martlet ctl \(command)")
        #expect(ours.contains("USAGE: martlet ctl \(command)"))
        let missing = flags(in: try theirHelp(command.split(separator: " ").map(String.init)))
          .subtracting(flags(in: ours))
        // There are no files to defragment.
        let expected: Set<String> = command == "defrag" ? ["data-dir"] : []
        #expect(missing == expected, "\(command)")
      }
    }

    private func help(_ command: String) throws -> String {
      let words = command.split(separator: " ").dropFirst().map(String.init)
      return try Peers.martlet!.run(words + ["--help-hidden"], seconds: 10).output
    }

    private func theirHelp(_ command: [String]) throws -> String {
      let outcome = try Peers.etcdctl!.run(command + ["--help"], environment: ["ETCDCTL_API": "3"])
      return outcome.output + outcome.errors
    }

    /// The long flags that a help text lists, each at the beginning of a line.
    private func flags(in help: String) -> Set<String> {
      Set(
        help.split(separator: "\n").compactMap { line in
          line.firstMatch(of: /^\s+(?:-\w, )?--([a-z][a-z0-9-]+)/).map { String($0.1) }
        })
    }
  }
}
