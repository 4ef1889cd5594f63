import Foundation
import Linux
import TextFiles

/// The flags that a running etcd or member was given: by arguments, `ETCD_*` variables or a configuration file.
///
/// Nothing is validated, since etcd has flags that a member refuses.
public struct ServerFlags: Sendable {
  /// By canonical name. Empty values stand for the default, and are left out.
  let values: [String: String]
  /// The server's folder in `/proc`. Its files are reached through it, since it may run in a container.
  let process: String

  public init(_ values: [String: String], processID: Int32) {
    self.values = values.filter { !$0.value.isEmpty }
    process = "/proc/\(processID)"
  }

  public init(processID: Int32) throws {
    func words(_ file: String) throws -> [String] {
      try Disk.read("/proc/\(processID)/\(file)").split(separator: 0, omittingEmptySubsequences: false).dropLast()
        .map { String(decoding: $0, as: UTF8.self) }
    }
    try self.init(arguments: words("cmdline"), environment: words("environ"), processID: processID)
  }

  /// - Parameter environment: as `NAME=value`.
  init(arguments: [String], environment: [String], processID: Int32) throws {
    var values: [String: String] = [:]
    for variable in environment where variable.hasPrefix("ETCD_") {
      let (name, value) = Self.split(variable.dropFirst("ETCD_".count))
      values[StoreFlagTable.canonical(name.lowercased().replacingOccurrences(of: "_", with: "-"))] = value
    }
    func isFlag(_ word: String) -> Bool { word.hasPrefix("-") && Int64(word) == nil }
    for (argument, next) in zip(arguments, arguments.dropFirst() + ["--"]) where isFlag(argument) {
      let (name, value) = Self.split(argument.drop { $0 == "-" })
      values[StoreFlagTable.canonical(name)] = value ?? (isFlag(next) ? "true" : next)
    }
    if let path = ServerFlags(values, processID: processID).file("config-file") {
      let file = try StoreConfigFile(Data(TextFile.bytes(path)), path: path)
      values = Dictionary(file.flags.map { (StoreFlagTable.canonical($0.name), $0.value) }) { $1 }
    }
    self.init(values, processID: processID)
  }

  private static func split(_ text: Substring) -> (name: String, value: String?) {
    guard let equals = text.firstIndex(of: "=") else { return (String(text), nil) }
    return (String(text[..<equals]), String(text[equals...].dropFirst()))
  }

  /// The path by which this process opens the file that a flag names.
  func file(_ name: String) -> String? {
    values[name].map { $0.hasPrefix("/") ? "\(process)/root\($0)" : "\(process)/cwd/\($0)" }
  }

  func number(_ name: String) -> Int64? {
    values[name].flatMap { Int64(WholeNumber.decimal($0) ?? WholeNumber.decimal(ofYAML: $0) ?? $0) }
  }

  /// Takes the spellings of both Go and YAML.
  func isOn(_ name: String) -> Bool { ["1", "t", "true", "y", "yes", "on"].contains(values[name]?.lowercased()) }

  func endpoints(_ name: String) -> [Endpoint] {
    let urls = values[name] ?? (name == "listen-client-urls" ? "http://localhost:2379" : "")
    return urls.split(separator: ",").compactMap { try? Endpoint(String($0).trimmingSpace, flag: name) }
  }
}
