import ArgumentParser

/// `martlet-store check-restart`: what the package asks before it restarts a member.
struct CheckRestartCommand: AsyncParsableCommand {
  static let configuration: CommandConfiguration = RestartFlags.configuration

  @OptionGroup var flags: RestartFlags

  func run() async throws { try await flags.checkMember() }
}
