import ArgumentParser
import Diagnostics
import Persistence
import Primitives
import StoreMember

/// `martlet util`: work on files, without a member that runs.
public struct UtilCommand: ParsableCommand {
  public static let configuration = CommandConfiguration(
    commandName: "util",
    abstract:
      "Inspect snapshots, and check or create data directories, without a running member.",
    subcommands: [
      SnapshotTool.self, ImportCommand.self, VerifyCommand.self, DumpLogCommand.self,
      RepairCommand.self, SalvageCommand.self, MemberHistoryCommand.self, ReinstateMemberCommand.self,
      UpgradeCommand.self, MoveCommands.self, Defrag.self, Versions.self,
    ])

  /// For scripts that call etcdutl's after a compaction.
  struct Defrag: ParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "defrag",
      abstract: "Does nothing: Martlet's data needs no defragmentation. For etcdutl compatibility.")

    @Option(help: "The member's data directory.")
    var dataDir: String

    @Option(name: [.short, .long], help: .hidden)
    var writeOut = "simple"

    func run() throws {
      do { _ = try LinuxFileSystem().list(dataDir + "/snap") } catch {
        throw StartFailure("\(dataDir) is not a data directory of Martlet", cause: error)
      }
      CtlOutput.complain("finished defragmenting directory \(dataDir): Martlet's data needs no defragmentation")
    }
  }

  struct Versions: ParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "version", abstract: "Print the versions of this program and of the API.")

    @Option(name: [.short, .long], help: .hidden)
    var writeOut = "simple"

    func run() {
      CtlOutput.line("etcdutl version: \(Version.etcd)")
      CtlOutput.line("API version: 3.5")
    }
  }

  public init() {}
}
