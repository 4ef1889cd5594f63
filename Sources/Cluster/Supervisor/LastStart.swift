import Foundation
import Linux
import Machines
import Primitives
import StoreMember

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

extension LastStart {
  /// The service's stored command, which earlier releases have recorded too.
  public init(_ service: ServiceSettings) {
    self.init(
      arguments: JoinCredential.extract(from: service.arguments).rest,
      workingDirectory: service.workingDirectory ?? "/", isService: true)
  }

  public func value(of flag: String) -> String? { UpOptions.value(of: flag, in: arguments) }

  /// The absolute path of `--config`.
  public var configFile: String? { value(of: "--config").map { $0.hasPrefix("/") ? $0 : "\(workingDirectory)/\($0)" } }

  /// The shell command that starts a restored machine with the same flags; nil if the last start wasn't `martlet up`.
  ///
  /// - Parameter words: flags that replace the recorded ones of their names, and their values, quoted for a shell.
  public func commandAfterRestore(with words: [String]) -> String? {
    guard arguments.first == "up" else { return nil }
    // The restored machine founds the cluster, and the restore has chosen its store's ports.
    // Each rehearsal must be asked to run pods.
    let omitted: [String] =
      ["--store-ports", "--join", "--ca-cert-hash", "--control-plane", "--rehearsal-pods"] + words
    var isKept: Bool = false
    let kept: [String] = arguments.filter { word in
      if word.hasPrefix("--") { isKept = !omitted.contains(String(word.prefix { $0 != "=" })) }
      return isKept
    }
    // Any value may be a relative path.
    let isElsewhere: Bool = !kept.isEmpty && workingDirectory != FileManager.default.currentDirectoryPath
    return (isElsewhere ? "cd \(workingDirectory.shellWord); " : "")
      + (["martlet", "up"] + words + kept.map(\.shellWord)).joined(separator: " ")
  }
}
