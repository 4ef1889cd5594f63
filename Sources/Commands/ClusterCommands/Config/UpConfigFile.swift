import ArgumentParser
import DeclaredFlags
import EtcdTools
import Glibc
import KubeAPI
import KubeYAML
import Linux
import Machines
import Primitives
import StoreCommands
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

  /// A key with the arguments that it stands for.
  private typealias Setting = (key: String, arguments: [String])

  private let path: String
  private var settings: [Setting] = []
  /// The keys that stand for no arguments, each with the reason.
  private var refused: [(key: String, reason: String)] = []
  /// The drop-in file that last set a key.
  private var origins: [String: String] = [:]

  init(path: String) throws {
    self.path = path
    let document: Value = try merged()
    let (flags, single): ([String: FlagValue], Set<String>) = (UpCommand.declaredFlags, UpCommand.singleOptions)
    for member in document.members {
      do {
        if let translated = try K3sKeys.arguments(member.key, member.value, in: document) {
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
        refused.append((member.key, "\(error)"))
      }
    }
    let addresses: [Setting] = settings.filter { ["node-ip", "advertise-address"].contains($0.key) }
    if Set(addresses.compactMap { $0.arguments.first?.drop { $0 != "=" } }).count > 1 {
      let note: String = "key '\(addresses[0].key)' has no effect: '\(addresses[1].key)' sets the same address"
      settings.append((addresses[0].key, ["--without-effect=" + note]))
    }
  }

  /// The file, and after it those of the folder `PATH.d`. As in k3s, a later key replaces, and `KEY+` appends.
  private mutating func merged() throws -> Value {
    var all: Value = [:]
    let names: [String] = try Disk.list(path + ".d").filter { $0.hasSuffix(".yaml") || $0.hasSuffix(".yml") }
    for file in [path] + names.sorted().map({ "\(path).d/\($0)" }) {
      for member in try Self.document(at: file).members {
        let key: String = member.key.hasSuffix("+") ? String(member.key.dropLast()) : member.key
        let lists: [[Value]] = [all[key], member.value].map { $0.array ?? ($0.isNull ? [] : [$0]) }
        // An assignment of null would remove the key, which must be checked all the same.
        all[key] =
          key == member.key && !member.value.isNull
          ? member.value : .array(key == member.key ? [] : lists[0] + lists[1])
        origins[key] = file == path ? nil : file
      }
    }
    return all
  }

  static func document(at path: String, role: String = "--config") throws -> Value {
    let document: Value
    do {
      document = try YAML.document(in: Array(TextFile.read(path).utf8), scalars: .text)
    } catch let error as TextFile.Failure {
      throw UsageFailure("cannot read \(role) \(path): \(error.reason)").caused(by: error)
    } catch {
      throw UsageFailure("\(path): \(error)").caused(by: error)
    }
    guard document.isNull || document.object != nil else {
      throw UsageFailure("\(path) must be a mapping of flags to values, such as 'max-pods: 200'")
    }
    return document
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

  static func boolean(_ text: String) -> Bool? {
    ["true": true, "yes": true, "on": true, "false": false, "no": false, "off": false][text.lowercased()]
  }

  /// A key without a value is off.
  static func isOn(_ value: Value) throws -> Bool {
    if value.array?.isEmpty == true { return false }
    guard let isOn: Bool = value.string.flatMap(boolean) else { throw UsageFailure("the value must be true or false") }
    return isOn
  }

  static func texts(_ value: Value) throws -> [String] {
    try (value.array ?? (value.isNull ? [] : [value])).map { item in
      guard let text = item.string else { throw UsageFailure("the value must be a text, or a list of texts") }
      return text
    }
  }

  private static func arguments(_ key: String, _ value: Value, isSwitch: Bool) throws -> [String] {
    guard !["config", "service", "unset-flag", "help", "version"].contains(key) else {
      throw UsageFailure("give this flag on the command line")
    }
    guard key.first != "-", !key.contains("=") else { throw UsageFailure("write a flag's name without dashes") }
    if isSwitch { return try isOn(value) ? ["--" + key] : [] }
    return try texts(value).flatMap { $0.isEmpty ? ["--" + key, ""] : ["--\(key)=\($0)"] }
  }

  func arguments(of key: String) -> [String] { settings.first { $0.key == key }?.arguments ?? [] }

  /// Adds the file's settings to a command line of `up`, except those that the command line has itself.
  static func expand(_ given: [String]) throws -> [String] {
    guard let path: String = try path(in: given) else { return given }
    let file: UpConfigFile = try UpConfigFile(path: path)
    if !file.refused.isEmpty { try file.reportFaults(beside: given) }
    return ["up"] + file.settings(beside: given).flatMap(\.arguments) + given.dropFirst()
  }

  /// For a command line that was refused after its expansion.
  ///
  /// - Throws: all faults, if a key of its file is among them.
  static func blameKeys(for given: [String]) throws {
    // A pipe can't be read again.
    guard let path: String = try path(in: given), Disk.type(path) == S_IFREG else { return }
    try UpConfigFile(path: path).reportFaults(beside: given)
  }

  private static func flagNames(_ words: [String]) -> [String?] {
    words.map { $0.hasPrefix("--") ? String($0.dropFirst(2).prefix { $0 != "=" }) : nil }
  }

  static func withAlternatives(_ words: [String]) -> Set<String> {
    let names: Set<String> = Set(flagNames(words).compactMap(\.self))
    return alternatives.filter { !$0.isDisjoint(with: names) }.reduce(names) { $0.union($1) }
  }

  private static func path(in given: [String]) throws -> String? {
    guard given.first == "up", !given.contains("--help"), !given.contains("-h") else { return nil }
    let named: [String?] = flagNames(given)
    guard let index = named.lastIndex(of: "config") else { return nil }
    guard named.firstIndex(of: "config") == index else { throw UsageFailure("--config may be given only once") }
    return given[index].contains("=")
      ? String(given[index].dropFirst("--config=".count)) : given.dropFirst(index + 1).first
  }

  private func settings(beside given: [String]) -> [Setting] {
    let replaced: Set<String> = Self.withAlternatives(given)
    return settings.filter { !replaced.contains($0.key) }
  }

  /// The same for keys that are valid only together.
  private static func family(of key: String) -> String? {
    if key == "server" || JoinFlags.declaredFlags[key] != nil { return "join" }
    return key.hasSuffix("-cidr") ? "cidr" : ["etcd-s3", "oidc"].first(where: key.hasPrefix)
  }

  private func reportFaults(beside given: [String]) throws {
    func parse(_ settings: [Setting]) throws -> (command: UpCommand, options: UpOptions) {
      let arguments: [String] = S3Flags.normalise(["up"] + settings.flatMap(\.arguments) + given.dropFirst())
      let command: UpCommand = try UpCommand.parse(Array(arguments.dropFirst()))
      return (command, try UpOptions(withoutPartChecks: command))
    }
    let search: Culprits<Setting> = Culprits(
      failure: { settings in
        do { _ = try parse(settings) } catch { return UpCommand.message(for: error) }
        return nil
      }, flags: { Array(Self.withAlternatives($0.arguments)) },
      family: { Self.family(of: $0.key) ?? $0.arguments.joined(separator: " ") })
    let broken: [String] = refused.compactMap { Self.family(of: $0.key) }
    let (own, rest) = search.find(
      in: settings(beside: given).filter { Self.family(of: $0.key).map(broken.contains) != true })
    let ofParts: [PartCheck.Refusal] = (try? parse(rest)).flatMap { try? $0.options.refusals(of: $0.command) } ?? []
    let faults: [(key: String?, reason: String)] =
      refused.map { ($0.key, $0.reason) } + own.map { ($0.setting?.key, $0.message) }
      + ofParts.map { flag, message in (rest.first { Self.partFlags(of: $0).contains { $0 == flag } }?.key, message) }
    guard faults.contains(where: { $0.key != nil }) else { return }
    throw UsageFailures(
      faults.map { key, reason in
        key.map { "\(origins[$0] ?? path), key \(TextFile.quotedKey($0)): \(reason)" } ?? reason
      })
  }

  private static func partFlags(of setting: Setting) -> [PartFlag] {
    let prefix: String = "--extra-config="
    return setting.arguments.filter { $0.hasPrefix(prefix) }.compactMap {
      try? PartFlag(String($0.dropFirst(prefix.count)))
    }
  }
}
