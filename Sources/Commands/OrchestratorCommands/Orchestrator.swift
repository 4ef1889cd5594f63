import ArgumentParser

/// The orchestrator's subcommands.
public enum Orchestrator {
  public static let tools: [any ParsableCommand.Type] = [ImageCommand.self, ExplainCommand.self]

  public static let parts: [any ParsableCommand.Type] = [
    APIServerCommand.self, SchedulerCommand.self, ControllersCommand.self, NodeCommand.self, ProxyCommand.self,
    DNSCommand.self, IngressCommand.self, ShimCommand.self,
  ]

  /// Rewrites Kubernetes' spellings of flags for the argument parser.
  public static func normalise(_ arguments: [String]) -> [String] { ElectionOptions.normalise(arguments) }
}
