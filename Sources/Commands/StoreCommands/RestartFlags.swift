import ArgumentParser
import Diagnostics
import Foundation
import Linux
import Logging
import Primitives
import StoreMember

/// The flags of `check-restart`, and its checks of a store member. Both programs have that command.
public struct RestartFlags: ParsableArguments {
  public static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "check-restart",
    abstract:
      "Fail if a restart with this program would cost the store its quorum, or stop something that works today.",
    discussion: "The member's flags and certificates are read from its process, which may run an earlier release.",
    shouldDisplay: false)

  @Option(help: "Process ID of the member, or of the 'martlet up' that started it.")
  public var pid: Int32

  @Option(help: "Seconds to wait for members that are down.")
  var wait: UInt16 = 60

  @Option(help: ArgumentHelp("Reasons of the changes that you accept, separated by commas.", valueName: "reasons"))
  var waive: String = ""

  /// Prints the member's changes as JSON for `martlet doctor`, in place of the checks.
  @Flag(help: .private) var listChanges: Bool = false

  public init() {}

  /// - Parameter reasons: the names of the changes that would stop something, which the caller has explained.
  public func requireWaivers(for reasons: Set<String>) throws {
    guard !reasons.isSubset(of: waive.components(separatedBy: [",", " "])) else { return }
    let list: String = reasons.sorted().joined(separator: ",")
    throw StartFailure(
      "this release would change what works today: apply the remedies, or accept the changes with --waive \(list) "
        + "(for a package: MARTLET_WAIVE=\(list))")
  }

  /// Changes this process's working directory and environment, so call it last.
  public func checkMember() async throws {
    let all: [String] = Disk.names(in: "/proc").filter { $0 == "\(pid)" || ProcessStatus(of: $0)?.parent == "\(pid)" }
    let members: [String] = all.filter { Self.arguments(of: $0) != nil }
    // A worker has no member. A machine with several has the whole cluster, which any restart pauses.
    guard members.count == 1, let member = members.first else { return }
    // The member has logged the warnings about its own flags.
    var log: Logger = Logger(label: "store")
    log.logLevel = .error
    let isEarlier: Bool = RunningRelease(ofProcess: Int32(member) ?? pid).precedesChangedDefaults
    let configuration: StoreConfiguration = try Self.configuration(of: member)
    let changes: [StoreUpgradeCheck.Finding] =
      isEarlier ? try await StoreUpgradeCheck(configuration, log: log).findings() : []
    if listChanges {
      let list: Data = try JSONEncoder().encode(changes.map { [$0.name, $0.problem, $0.remedy] })
      return printNow(String(decoding: list, as: UTF8.self))
    }
    for change in changes { printNow("\(change.name): \(change.problem); \(change.remedy)".escapingControls) }
    try requireWaivers(for: Set(changes.map(\.name)))
    let check: RestartCheck = try RestartCheck(configuration, log: log)
    let end: ContinuousClock.Instant = .now + .seconds(wait)
    while case let awaited = await check.awaitedMembers(), !awaited.isEmpty {
      guard .now < end else {
        throw StartFailure(
          "the store would lose its quorum without this member: first bring back \(awaited.joined(separator: " or "))")
      }
      try await Task.sleep(for: .seconds(1))
    }
  }

  private static func words(_ file: String, of process: String) -> [String] {
    ((try? Disk.read("/proc/\(process)/\(file)")) ?? []).split(separator: 0, omittingEmptySubsequences: false)
      .dropLast()
      .map { String(decoding: $0, as: UTF8.self) }
  }

  /// A member's arguments from `store` on; nil for another process.
  private static func arguments(of process: String) -> [String]? {
    let words: [String] = words("cmdline", of: process)
    if words.first?.split(separator: "/").last == "etcd" { return ["store"] + words.dropFirst() }
    return words.dropFirst().first == "store" ? Array(words.dropFirst()) : nil
  }

  /// Takes on the member's working directory and environment, and reads its flags as its next start would.
  private static func configuration(of process: String) throws -> StoreConfiguration {
    guard chdir("/proc/\(process)/cwd") == 0 else {
      throw StartFailure(cause: SystemError("chdir", "/proc/\(process)/cwd"))
    }
    var environment: [String: String] = [:]
    for entry in words("environ", of: process) {
      let name: Substring = entry.prefix { $0 != "=" }
      environment[String(name)] = String(entry.dropFirst(name.count + 1))
    }
    for (name, value) in environment { setenv(name, value, 1) }
    let flags: [String] = try StoreFlags.normalise(arguments(of: process) ?? [], environment: environment)
    return try StoreConfiguration(StoreCommand.parse(Array(flags.dropFirst())))
  }
}
