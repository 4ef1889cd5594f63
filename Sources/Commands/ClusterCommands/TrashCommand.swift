import ArgumentParser
import Diagnostics
import Linux
import Machines
import NodeAgent
import Primitives
import SnapshotStorage

/// `martlet trash`: the deleted volumes that this machine keeps.
struct TrashCommand: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "trash", abstract: "List or erase the deleted volumes that this machine keeps.",
    discussion: "Run it as root. To get a deleted PersistentVolumeClaim back together with its volume, use 'martlet "
      + "undelete'.",
    subcommands: [List.self, Empty.self], defaultSubcommand: List.self)

  private typealias Item = (trash: VolumeTrash, entry: VolumeTrash.Entry)

  struct List: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
      commandName: "list", abstract: "List the volumes in the trash, oldest first.", aliases: ["ls"])

    @Option(help: ArgumentHelp(DataDirectory.help))
    var dataDir: String?

    func run() throws {
      let items: [Item] = try items(dataDir)
      if items.isEmpty {
        printError("This machine's trash is empty; 'martlet status' shows that of all nodes.")
      } else {
        print(table(of: items).joined(separator: "\n"))
      }
    }
  }

  struct Empty: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
      commandName: "empty", abstract: "Erase the volumes in the trash. This can't be undone.")

    @Argument(
      help: .init(
        "Erase only these volumes. Give each volume's name, or its claim as NAMESPACE/NAME.", valueName: "volume"))
    var names: [String] = []

    @Option(help: ArgumentHelp(DataDirectory.help))
    var dataDir: String?

    @Flag(name: [.short, .long], help: "Don't ask for confirmation.")
    var yes: Bool = false

    func run() async throws {
      func isNamed(_ item: Item, _ name: String) -> Bool {
        [item.entry.volume, item.trash.claim(of: item.entry)].contains(name)
      }
      let all: [Item] = try items(dataDir)
      if let name = names.first(where: { name in name.isEmpty || !all.contains { isNamed($0, name) } }) {
        throw StartFailure("this machine's trash has no volume or claim '\(name)'; nothing was erased")
      }
      if let name = names.first(where: { name in all.count { isNamed($0, name) } > 1 }) {
        throw StartFailure(
          "the trash has several volumes of '\(name)': name those to erase, as 'martlet trash' lists them")
      }
      let chosen: [Item] = all.filter { item in names.isEmpty || names.contains { isNamed(item, $0) } }
      guard !chosen.isEmpty else {
        return printError("This machine's trash is empty; 'martlet status' shows that of all nodes.")
      }
      if !yes { try Confirmation.ask { ["This erases:"] + table(of: chosen) } }
      for (trash, entry) in chosen {
        do {
          try trash.discard(entry)
          // The node's agent may be erasing the same files.
          if (try? trash.eraseDiscarded()) == nil { try trash.eraseDiscarded() }
        } catch { throw StartFailure("cannot erase \(entry.volume)", cause: error) }
        print("Erased \(entry.volume).")
      }
      if await InventoryWait.confirmsErasure(of: chosen.map(\.entry.volume), in: try directory(dataDir)) { return }
      printError(
        "Warning: the data is erased, but the cluster may not know that yet. Until this machine's node has reported "
          + "it, 'martlet undelete' may still promise the data: check that 'martlet status' no longer counts it.")
    }
  }

  /// The `volumes` folders of a machine's nodes. A worker has its own directly in the data directory.
  static func volumeFolders(in directory: String) throws -> [String] {
    ([directory]
      + (try Disk.list(directory)).filter { $0 == "node" || $0.hasPrefix("node-") }.map { "\(directory)/\($0)" })
      .map { $0 + "/volumes" }
  }

  static func directory(_ dataDir: String?) throws -> String {
    // A node that runs without `martlet up` has no lock file.
    try dataDir.flatMap { Disk.exists($0 + "/volumes") ? DataDirectory.tidied($0) : nil }
      ?? DataDirectory.find(dataDir)
  }

  private static func items(_ dataDir: String?) throws -> [Item] {
    let directory: String = try directory(dataDir)
    do {
      return try volumeFolders(in: directory).map(VolumeTrash.init).flatMap { trash in
        try trash.entries().map { (trash, $0) }
      }
      .sorted { $0.entry.deleted < $1.entry.deleted }
    } catch { throw StartFailure("cannot read the trash", cause: error) }
  }

  private static func table(of items: [Item]) -> [String] {
    let rows: [[String]] = items.map { trash, entry in
      [
        trash.claim(of: entry), entry.volume, GoText.size(UInt64(Disk.usage(of: trash.path(of: entry)))),
        TypedTime.text(entry.deleted * 1_000_000), TypedTime.text(entry.expires * 1_000_000),
      ].map(LogLines.escaped)
    }
    return TextTable(titles: ["claim", "volume", "size", "deleted", "kept until"], rows: rows).text.split(
      separator: "\n"
    )
    .map(String.init)
  }
}
