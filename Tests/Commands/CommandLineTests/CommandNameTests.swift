import ArgumentParser
import Testing

@testable import ClusterCommands
@testable import StoreCommands

/// At every start the parser asks each command for its name. Deriving one from the type's name takes a millisecond.
@Suite struct CommandNameTests {
  @Test func everyCommandStatesItsName() {
    func tree(_ command: any ParsableCommand.Type) -> [any ParsableCommand.Type] {
      [command] + command.configuration.subcommands.flatMap(tree)
    }
    let commands = tree(Martlet.self)
    #expect(commands.count > 100)
    #expect(commands.filter { $0.configuration.commandName == nil }.map { "\($0)" } == [])
  }

  @Test(arguments: [
    ("stauts", "did you mean 'martlet status'?"), ("snapshot restor", "did you mean 'martlet snapshot restore'?"),
    ("doc", "did you mean 'martlet doctor'?"), ("xy", "see 'martlet --help'"), ("up now", nil), ("--nope", nil),
  ])
  func aMistypedCommandGetsASuggestion(line: String, advice: String?) {
    let message = CommandSuggestion.message(for: line.split(separator: " ").map(String.init), of: Martlet.self)
    #expect(message?.split(separator: "; ").last.map(String.init) == advice)
  }
}
