import Foundation
import Primitives
import TextFiles
import YAMLReader

/// etcd's configuration file: YAML whose keys are flags, and sections for TLS and sockets.
///
/// As with etcd, a file that is given is all there is: other flags and the environment don't count.
public struct StoreConfigFile {
  /// Sections, and what stands before their keys as flags.
  private static let sections = [
    "client-transport-security": "", "peer-transport-security": "peer-", "socket-options": "socket-",
    "discovery-config": "discovery-",
  ]
  /// Keys of the sections for TLS whose flag is called otherwise, and has a prefix in both.
  private static let aliases = [
    "allowed-cn": "cert-allowed-cn", "allowed-hostname": "cert-allowed-hostname", "crl-file": "crl-file",
  ]

  /// Keys whose values etcd takes as numbers of nanoseconds, and nothing else; here Go's notation serves as well.
  private static let durations: Set = [
    "grpc-keepalive-min-time", "grpc-keepalive-interval", "grpc-keepalive-timeout", "corrupt-check-time",
    "watch-progress-notify-interval",
  ]

  private let path: String
  /// Flag and value, from top to bottom; of those that come again the last counts.
  public private(set) var flags: [(name: String, value: String)] = []
  /// What was passed over, each with the reason.
  public private(set) var leftOut: [(what: String, reason: String)] = []

  /// - Throws: `UsageFailure` for a file that makes no sense.
  public init(_ data: Data, path: String) throws {
    self.path = path
    guard let root = try firstDocument(of: data), !root.isNull else { return }
    guard case .mapping(let members) = root else {
      throw UsageFailure("--config-file \(path) must be a mapping of flags to values")
    }
    try read(members)
  }

  /// The flags that the file stands for, each as `--name=value`.
  public var arguments: [String] { flags.map { "--\($0.name)=\($0.value)" } }

  public mutating func add(_ name: String, _ value: String) { flags.append((name, value)) }

  private func failure(_ reason: String) -> UsageFailure { UsageFailure("--config-file \(path): \(reason)") }

  /// Reads the file as etcd does: keys are case-insensitive, the last value of a repeated key counts, and so does only the
  /// first document. What is ignored is reported, since the author probably meant it to count.
  private mutating func firstDocument(of data: Data) throws -> YAMLNode? {
    let text: String
    do { text = try TextFile.decode(Array(data), invalidBytes: .replace) } catch {
      throw UsageFailure("--config-file \(path) is not YAML", cause: error)
    }
    var composer: YAMLComposer = YAMLComposer(Array(text.utf8), ownKeysWin: true) { $0.text.lowercased() }
    let root: YAMLNode?
    do throws(YAMLFailure) { root = try composer.nextDocument() } catch {
      let place: String = "line \(error.line)" + (error.column.map { ", column \($0)" } ?? "")
      throw UsageFailure("--config-file \(path) is not YAML: \(place): \(error.problem)").caused(by: error)
    }
    leftOut = composer.repeatedKeys.filter { !$0.isMerged }.map {
      (TextFile.quotedKey($0.key), "the key is repeated, and the last value is used")
    }
    if Self.hasMore(&composer) {
      leftOut.append(("the content after '---'", "only the first document of the file is read"))
    }
    return root
  }

  /// Whether a non-empty document follows. A trailing `---` only starts an empty one.
  private static func hasMore(_ composer: inout YAMLComposer) -> Bool {
    do {
      while let next = try composer.nextDocument() { if !next.isNull { return true } }
      return false
    } catch {
      return true
    }
  }

  private mutating func read(_ members: [YAMLNode.Member]) throws {
    for (name, value) in members {
      guard let prefix = Self.sections[name] else {
        try append(name, value)
        continue
      }
      // A section of which all lines are comments.
      if value.isNull { continue }
      guard case .mapping(let section) = value else { throw failure("\(name) must be a mapping") }
      for (key, value) in section {
        try append(flag(for: key, prefix), value)
      }
    }
  }

  private func flag(for key: String, _ prefix: String) -> String {
    if let alias = Self.aliases[key] { return (prefix.isEmpty ? "client-" : prefix) + alias }
    // Some repeat the section's name: `peer-client-cert-auth` below `peer-transport-security`.
    return !prefix.isEmpty && key.hasPrefix(prefix) ? key : prefix + key
  }

  private mutating func append(_ name: String, _ value: YAMLNode) throws {
    guard Self.isFlagName(name) else {
      throw failure("the key that begins with \(TextFile.quotedKey(name)) is not the name of a flag")
    }
    switch value {
    case .scalar(let scalar) where scalar.isNull: try checkFolder(named: scalar.text, by: name)
    case .scalar(let scalar):
      // Nothing in quotes is the default, but for the token: its hash is part of every id.
      if scalar.text.isEmpty, name != "initial-cluster-token" { return }
      let isDuration = Self.durations.contains(StoreFlagTable.canonical(name))
      let count = isDuration ? WholeNumber.decimal(ofYAML: scalar.text) : nil
      flags.append((name, count.map { "\($0)ns" } ?? scalar.text))
    case .sequence(let elements):
      let items: [String] = elements.compactMap { element in
        if case .scalar(let scalar) = element, !scalar.isNull { scalar.text } else { nil }
      }
      flags.append((name, items.joined(separator: ",")))
    case .mapping: throw failure("\(name) must be a value")
    }
  }

  /// Earlier releases took `~`, `Null` and `NULL` for names of folders. Whoever has data there must not start without.
  private func checkFolder(named text: String, by flag: String) throws {
    guard flag == "data-dir", !text.isEmpty, access("\(text)/snap", F_OK) == 0 else { return }
    throw failure(
      "data-dir: \(text) is read as unset, but there is a member's data in the folder '\(text)': write data-dir: "
        + "./\(text) to keep using it")
  }

  /// Whether a key can stand behind `--`. What follows an equals sign would be taken for the value, and some marks melt
  /// with the hyphens into other characters.
  private static func isFlagName(_ name: String) -> Bool {
    !name.isEmpty
      && name.utf8.allSatisfy { byte in
        switch byte {
        case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
          UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "_"):
          true
        default: false
        }
      }
  }
}
