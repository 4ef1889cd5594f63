import ArgumentParser
import Persistence
import Primitives
import Replica
import StoreMember

/// `martlet util history`: which history a member's data belongs to.
struct MemberHistoryCommand: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "history", abstract: "Show which history a member's data belongs to, and how that history began.",
    discussion:
      "A history is the sequence of writes since the store was created or last restored. Members of different "
      + "histories refuse to work with each other. You can run this command while the member is running.")

  @Option(help: "The member's data directory.")
  var dataDir: String

  func run() throws {
    let files: HistoryFiles = try HistoryFiles(ofMemberIn: dataDir)
    guard let (identity, history) = try files.load() else {
      return print("\(dataDir) has no history yet: it gets one at its next start")
    }
    print("member \(identity.member) of cluster \(String(identity.cluster, radix: 16)) is in \(history)")
    if !history.replacesAncestors { print("it began beside its original, which it doesn't replace") }
    for (title, ids) in [
      ("former ids", history.formerIDs), ("ancestors", history.ancestors), ("outlived", history.outlived),
    ]
    where !ids.isEmpty {
      print("\(title): \(ids.map(\.historyText).joined(separator: " "))")
    }
    if let mark = try files.standDown() { print("the member has stood down: \(mark.reason)") }
  }
}

/// `martlet util reinstate`: an operator overrules a member that has stood down.
struct ReinstateMemberCommand: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "reinstate",
    abstract: "Let a member start again after it stopped (stood down) because its cluster was replaced.",
    discussion: """
      First stop the cluster that replaced the member's cluster. Otherwise both clusters accept writes. Run this for \
      each member that has stood down.

        martlet util reinstate --data-dir m1.martlet
      """)

  @Option(help: "The member's data directory.")
  var dataDir: String

  func run() throws {
    let dataOwner: DataOwner? = DataOwner(of: dataDir)
    defer { dataOwner?.giveBack() }
    let hadStoodDown: Bool = try HistoryFiles(ofMemberIn: dataDir).reinstate()
    print(
      hadStoodDown ? "reinstated \(dataDir); start the member again" : "the member of \(dataDir) has not stood down")
  }
}

extension HistoryFiles {
  fileprivate init(ofMemberIn directory: String) throws {
    do { _ = try LinuxFileSystem().list(directory + "/snap") } catch {
      throw StartFailure("\(directory) is not a data directory of Martlet", cause: error)
    }
    self.init(in: directory, on: LinuxFileSystem())
  }
}
