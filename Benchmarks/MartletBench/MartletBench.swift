import ArgumentParser

@main
struct MartletBench: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "martlet-bench", abstract: "Loads an etcd, and measures.",
    subcommands: LoadCommands.all + [Cluster.self])
}
