import ArgumentParser
import Diagnostics
import StoreMember

/// The root command of `martlet-store`, the program that contains only the store.
public struct MartletStore: AsyncParsableCommand {
  public static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "martlet-store", abstract: "A replicated key-value store with etcd's API, and its tools.",
    version: "martlet-store \(Version.martlet) (etcd API \(Version.etcd))",
    subcommands: EntryPoint.storeCommands + [CheckRestartCommand.self])

  public init() {}
}
