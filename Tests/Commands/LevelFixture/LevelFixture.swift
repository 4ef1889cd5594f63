import ArgumentParser
import Primitives
import Replica
import StoreMember

@testable import StoreCommands

/// A store member that passes for one of an older or a newer release, for the tests of upgrades.
///
/// `MARTLET_TEST_FEATURE_LEVELS=1-2` names the lowest and the highest feature level that the member claims to know.
@main
struct LevelFixture: AsyncParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(subcommands: [Store.self])

  static func main() async { await EntryPoint.run(Self.self) }

  struct Store: AsyncParsableCommand {
    @OptionGroup var command: StoreCommand

    @MainActor func run() async throws {
      let text: String = StoreFlags.environmentVariable("MARTLET_TEST_FEATURE_LEVELS") ?? ""
      let levels: [FeatureLevel] = text.split(separator: "-").compactMap { UInt16($0) }.map { FeatureLevel($0) }
      guard levels.count == 2, levels[0] <= levels[1] else {
        throw ValidationError("MARTLET_TEST_FEATURE_LEVELS must be of the form LOWEST-HIGHEST, not '\(text)'")
      }
      var configuration: StoreConfiguration = try StoreConfiguration(command)
      configuration.replica.levels = levels[0]...levels[1]
      try await command.run(configuration)
    }
  }
}
