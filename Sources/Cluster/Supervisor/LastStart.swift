import Foundation
import Linux
import Machines
import Primitives

/// The command line of a machine's last `martlet up`, so that `martlet rejoin` can start it with the same flags.
public struct LastStart: Codable, Equatable, Sendable {
  private static let fileName: String = ".martlet-last-start"

  /// Without the program's name and the secrets of a join.
  private let arguments: [String]
  private let workingDirectory: String
  public let isService: Bool

  /// Records this process's command line. A full disk must not fail the start.
  public static func note(in directory: String) {
    let start: LastStart = LastStart(
      arguments: JoinCredential.extract(from: Array(CommandLine.arguments.dropFirst())).rest,
      workingDirectory: FileManager.default.currentDirectoryPath, isService: ServiceDisk.isService)
    guard start != read(in: directory), let bytes = try? JSONEncoder().encode(start) else { return }
    try? SecretFiles(directory: directory).write(fileName, bytes: Array(bytes))
  }

  /// Nil if only an earlier release has run in the directory.
  public static func read(in directory: String) -> LastStart? {
    (try? Disk.read("\(directory)/\(fileName)")).flatMap { try? JSONDecoder().decode(Self.self, from: Data($0)) }
  }

  /// The flags without those that name the data directory or a cluster to join.
  public var settings: [String] {
    let omitted: Set<Substring> = ["--data-dir", "--join", "--ca-cert-hash", "--control-plane"]
    var isKept: Bool = false
    return arguments.filter { word in
      if word.hasPrefix("--") { isKept = !omitted.contains(word.prefix { $0 != "=" }) }
      return isKept
    }
  }

  /// Replaces this process by that command.
  ///
  /// - Parameter directory: where the data directory is now. It may have been moved.
  public func execute(in directory: String) throws -> Never {
    _ = chdir(workingDirectory)
    try Self.execute(arguments + ["--data-dir", directory])
  }

  /// Replaces this process by Martlet with other arguments.
  public static func execute(_ arguments: [String]) throws -> Never {
    // The new program inherits the mask, and a pool's threads block all signals.
    var none: sigset_t = sigset_t()
    sigemptyset(&none)
    pthread_sigmask(SIG_SETMASK, &none, nil)
    let executable: String = NodeFiles.ownExecutable
    execv(executable, ([executable] + arguments).map { strdup($0) } + [nil])
    throw StartFailure("cannot start \(executable): \(errorText(errno))")
  }
}
