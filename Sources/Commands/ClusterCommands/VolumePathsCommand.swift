import ArgumentParser
import Linux
import Machines
import Primitives

/// `martlet volume-paths`: what a backup of this machine's local volumes must save.
struct VolumePathsCommand: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "volume-paths", abstract: "Print the paths that a backup of this machine's local volumes must save.",
    discussion: """
      Prints the real directory of each node's volumes, one on each line. If the volumes are on another disk, it also \
      prints the link that leads there, which a restore needs. It fails if that disk isn't mounted. For example:
        restic backup $(martlet volume-paths)
      """)

  @Option(help: ArgumentHelp(DataDirectory.help))
  var dataDir: String?

  @Flag(help: "End each path with a zero byte, as 'restic backup --files-from-raw -' and 'xargs -0' expect.")
  var null: Bool = false

  func run() throws {
    let paths: [String] = try Self.paths(in: TrashCommand.directory(dataDir))
    // A shell would split such a path, and a backup tool may skip the pieces with only a warning.
    if !null, let path = paths.first(where: { $0.contains { $0.isWhitespace || "*?[".contains($0) } }) {
      throw StartFailure(
        "a shell would split or expand '\(path)'. Pass the paths through a pipe, as in: martlet volume-paths --null | "
          + "restic backup --files-from-raw -")
    }
    for path in paths { print(path, terminator: null ? "\0" : "\n") }
  }

  static func paths(in directory: String) throws -> [String] {
    var paths: [String] = []
    for folder in try TrashCommand.volumeFolders(in: directory).sorted()
    where !folder.hasPrefix("\(directory)/\(OwnFiles.rehearsalPrefix)") {
      guard let kind: Disk.Kind = try Disk.kindIfPresent(folder) else { continue }
      let real: String = try realPath(folder)
      paths += kind == .link ? [real, folder] : [real]
      // An operator may have moved a single volume to another disk.
      paths += try Disk.list(real).sorted().map { "\(real)/\($0)" }.filter { Disk.kind($0) == .link }.map(realPath)
    }
    guard !paths.isEmpty else { throw StartFailure("\(directory) has no local volumes, since no node has run there") }
    return paths
  }

  private static func realPath(_ path: String) throws -> String {
    if let real: String = Disk.realPath(path) { return real }
    throw StartFailure("\(path) leads to \(Disk.target(ofLink: path) ?? "a folder"), which is missing: mount its disk")
  }
}
