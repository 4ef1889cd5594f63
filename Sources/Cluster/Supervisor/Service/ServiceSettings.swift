import Foundation
import Linux
import Machines
import Primitives

/// The command that the systemd service runs. It is kept in a file that only root can read: a join command holds a
/// token until the machine has joined, and any user can ask systemd for a unit's contents.
public struct ServiceSettings: Codable, Equatable, Sendable {
  static let folder = "/etc/martlet"
  public static let path: String = folder + "/service.json"
  /// The environment variables that are saved: the proxy settings and the choice of S3 credentials, but not the
  /// credentials themselves.
  private static let keptVariables: Set<String> = [
    "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "AWS_PROFILE", "AWS_SHARED_CREDENTIALS_FILE",
  ]
  /// For a unit that was started without `--service`.
  public static let standard = ServiceSettings(commandLine: ["up"], workingDirectory: "/", environment: [:])

  /// The command line without the program's name.
  public private(set) var arguments: [String]
  /// Where the command was typed: relative paths among the arguments begin here.
  public let workingDirectory: String?
  /// The command's environment variables that are in `keptVariables`. The unit's own variables take precedence.
  public let environment: [String: String]?

  /// Adds `--keep-pods` and a data directory where they are missing.
  init(commandLine: [String], workingDirectory: String, environment: [String: String]) {
    arguments = commandLine.filter { $0 != "--service" }
    self.workingDirectory = workingDirectory
    self.environment = environment.filter { Self.keptVariables.contains($0.key.uppercased()) }
    if !arguments.contains("--keep-pods") { arguments.append("--keep-pods") }
    if givenDataDirectory == nil { arguments += ["--data-dir", DataDirectory.system] }
  }

  /// The flags that another init system needs in place of `--service`, which also implies the data directory.
  static func flagsReplacingService(in commandLine: [String]) -> String {
    let hasDirectory: Bool = commandLine.contains { $0 == "--data-dir" || $0.hasPrefix("--data-dir=") }
    return hasDirectory ? "--keep-pods" : "--keep-pods --data-dir \(DataDirectory.system)"
  }

  /// Replaces the join's secret flags with the secrets' values: the service may have no access to the user's files and
  /// environment.
  mutating func setJoinCredentials(of join: JoinRequest?) {
    arguments = JoinCredential.extract(from: arguments).rest
    if let token = join?.token { arguments += [JoinCredential.token.flag, token] }
    if let key = join?.certificateKey { arguments += [JoinCredential.certificateKey.flag, key] }
  }

  /// Sets the saved variables that this process has in neither spelling.
  public func restoreEnvironment() {
    let missing: [String: String] = (environment ?? [:]).filter { name, _ in
      getenv(name.uppercased()) == nil && getenv(name.lowercased()) == nil
    }
    for (name, value) in missing { setenv(name, value, 0) }
  }

  /// Removes the join secrets from the service's stored command after a join, if that command uses `directory`.
  static func forgetJoinCredentials(of directory: String) throws {
    guard let stored = try? load(), stored.runs(directory) else { return }
    var settings = stored
    settings.setJoinCredentials(of: nil)
    if settings != stored { try settings.store() }
  }

  /// The last one counts, as for the parser.
  private var givenDataDirectory: String? {
    let flag = "--data-dir"
    guard let index = arguments.lastIndex(where: { $0 == flag || $0.hasPrefix(flag + "=") }) else { return nil }
    if arguments[index] == flag { return arguments.dropFirst(index + 1).first }
    return String(arguments[index].dropFirst(flag.count + 1))
  }

  public var hasRelativeDataDirectory: Bool { givenDataDirectory?.hasPrefix("/") == false }

  /// Absolute.
  public var dataDirectory: String {
    let given = givenDataDirectory ?? DataDirectory.system
    return given.hasPrefix("/") ? given : URL(filePath: "\(workingDirectory ?? "")/\(given)").standardized.path
  }

  /// Whether `directory` is the data directory, by whatever path.
  public func runs(_ directory: String) -> Bool {
    func resolved(_ path: String) -> String { URL(filePath: path).resolvingSymlinksInPath().standardized.path }
    return resolved(NodeFiles.absolute(directory)) == resolved(dataDirectory)
  }

  /// Nil where nothing is stored.
  public static func load() throws -> ServiceSettings? {
    guard let text = NodeFiles.text(path) else {
      if access(path, F_OK) != 0 && errno == ENOENT { return nil }
      throw StartFailure("cannot read \(path): run as root")
    }
    let json = Data(text.utf8.dropFirst(text.utf8.starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0))
    guard let settings = try? JSONDecoder().decode(Self.self, from: json), !settings.arguments.isEmpty else {
      throw StartFailure(
        "\(path) is damaged: it is not a JSON object with a list of \"arguments\"; 'martlet up --service' recreates it")
    }
    return settings
  }

  func store() throws {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
    let files = SecretFiles(directory: Self.folder)
    do {
      try files.prepare(mode: 0o755)
      try files.write("service.json", String(decoding: try encoder.encode(self), as: UTF8.self) + "\n")
    } catch { throw StartFailure(cause: error) }
  }

  static func remove() {
    unlink(path)
    ServiceDisk.forget()
    try? SecretFiles(directory: folder).sync()
    // This fails, as intended, if the folder holds files of the operator's.
    rmdir(folder)
  }
}
