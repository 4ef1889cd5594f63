import ArgumentParser
import Testing

@testable import ClusterCommands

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
}
