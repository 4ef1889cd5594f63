import ArgumentParser
import DeclaredFlags
import KubeAPI
import KubeYAML
import Primitives
import TextFiles

/// The file of `martlet up --config`: a YAML mapping whose keys are the command's flags, as in k3s.
struct UpConfigFile {
  /// Other names of flags, and flags that exclude each other. One on the command line replaces the other in the file.
  private static let alternatives: [Set<String>] = [
    ["node-label", "node-labels"], ["node-taint", "register-with-taints"], ["node-ip", "advertise-address"],
    ["server", "join"], ["https-listen-port", "api-port"], ["flannel-backend", "pod-network"], ["token", "token-file"],
    ["certificate-key", "certificate-key-file"],
  ]

  /// The options whose one value is a list with commas.
  private static let joined: Set<String> = [
    "cluster-cidr", "service-cidr", "node-ip", "advertise-address", "node-external-ip", "api-port", "store-ports",
    "store-endpoints", "system-reserved", "kube-reserved",
  ]

  /// Each key with the arguments that it stands for.
  private var settings: [(key: String, arguments: [String])] = []

  init(path: String) throws {
    let document: Value
    do {
      document = try YAML.document(in: Array(TextFile.read(path).utf8), scalars: .text)
    } catch let error as TextFile.Failure {
      throw UsageFailure("cannot read --config \(path): \(error.reason)").caused(by: error)
    } catch {
      throw UsageFailure("\(path): \(error)").caused(by: error)
    }
    guard document.isNull || document.object != nil else {
      throw UsageFailure("\(path) must be a mapping of flags to values, such as 'max-pods: 200'")
    }
    let (flags, single): ([String: FlagValue], Set<String>) = (UpCommand.declaredFlags, UpCommand.singleOptions)
    var problems: [String] = []
    for member in document.members {
      do {
        if let translated = try K3sKeys.arguments(member.key, member.value) {
          settings += translated.map { (member.key, [$0]) }
          continue
        }
        var value: Value = member.value
        if value.elements.count > 1, Self.joined.contains(member.key) {
          value = Value(try Self.texts(value).joined(separator: ","))
        } else if value.elements.count > 1, single.contains(member.key) {
          throw UsageFailure("this flag takes one value, not a list")
        }
        let arguments: [String] = try Self.arguments(member.key, value, isSwitch: flags[member.key] == .nothing)
        // A key without a value is parsed too, so that no misspelled key goes unnoticed.
        if flags[member.key] == nil || !arguments.isEmpty {
          try Self.check(arguments.isEmpty ? ["--" + member.key, ""] : arguments)
        }
        settings.append((member.key, arguments))
      } catch {
        problems.append("key \(TextFile.quotedKey(member.key)): \(error)")
      }
    }
    guard !problems.isEmpty else { return }
    guard problems.count > 1 else { throw UsageFailure("\(path), \(problems[0])") }
    throw UsageFailure("\(path): " + zip(1..., problems).map { "(\($0)) \($1)" }.joined(separator: " "))
  }

  /// Checks one key's name and value. The rules that concern several flags are left to the whole command line.
  private static func check(_ arguments: [String]) throws {
    do { _ = try UpCommand.parse(arguments) } catch {
      let message: String = UpCommand.message(for: error)
      if ["Unknown option", "The value", "Missing value", "The option"].contains(where: message.hasPrefix) {
        throw UsageFailure(message).caused(by: error)
      }
    }
  }

  static func isOn(_ value: Value) throws -> Bool {
    if ["true", "yes", "on"].contains(value.string?.lowercased()) { return true }
    if ["false", "no", "off"].contains(value.string?.lowercased()) { return false }
    throw UsageFailure("the value must be true or false")
  }

  static func texts(_ value: Value) throws -> [String] {
    try (value.array ?? (value.isNull ? [] : [value])).map { item in
      guard let text = item.string else { throw UsageFailure("the value must be a text, or a list of texts") }
      return text
    }
  }

  private static func arguments(_ key: String, _ value: Value, isSwitch: Bool) throws -> [String] {
    guard !["config", "service", "help", "version"].contains(key) else {
      throw UsageFailure("give this flag on the command line")
    }
    guard key.first != "-", !key.contains("=") else { throw UsageFailure("write a flag's name without dashes") }
    if isSwitch { return try isOn(value) ? ["--" + key] : [] }
    return try texts(value).flatMap { $0.isEmpty ? ["--" + key, ""] : ["--\(key)=\($0)"] }
  }

  func arguments(of key: String) -> [String] { settings.first { $0.key == key }?.arguments ?? [] }

  /// Adds the file's settings to a command line of `up`, except those that the command line has itself.
  static func expand(_ given: [String]) throws -> [String] {
    guard given.first == "up", !given.contains("--help"), !given.contains("-h") else { return given }
    let named: [String?] = given.map { $0.hasPrefix("--") ? String($0.dropFirst(2).prefix { $0 != "=" }) : nil }
    guard let index = named.lastIndex(of: "config") else { return given }
    guard named.firstIndex(of: "config") == index else { throw UsageFailure("--config may be given only once") }
    let path: String? =
      given[index].contains("=") ? String(given[index].dropFirst("--config=".count)) : given.dropFirst(index + 1).first
    guard let path else { return given }
    var replaced: Set<String> = Set(named.compactMap(\.self))
    for names in alternatives where !names.isDisjoint(with: replaced) { replaced.formUnion(names) }
    return try ["up"] + UpConfigFile(path: path).settings.filter { !replaced.contains($0.key) }.flatMap(\.arguments)
      + given.dropFirst()
  }
}
