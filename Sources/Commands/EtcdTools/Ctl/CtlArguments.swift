import ArgumentParser
import Diagnostics

/// etcdctl's and etcdutl's ways of writing a command line, brought into the one form that the argument parser knows:
/// flags may stand before the command's name, names may be cut short (`user grant`), switches have values
/// (`--prefix=true`), other values may be empty, and stand right behind a letter (`-wtable`).
public enum CtlArguments {
  /// Switches, of all commands together. Every other long flag takes a value.
  private static let switches: Set<String> = [
    "hex", "debug", "insecure-transport", "insecure-discovery", "insecure-skip-tls-verify",
    "prefix", "from-key", "keys-only", "count-only", "print-value-only", "prev-kv", "ignore-value",
    "ignore-lease", "range", "interactive", "progress-notify", "physical", "cluster", "once",
    "keys", "learner", "listen", "no-password", "detail", "no-dest-prefix",
    "dest-insecure-transport", "auto-compact", "auto-defrag", "skip-hash-check", "mark-compacted",
    "stream", "help", "version", "s3", "s3-insecure", "s3-skip-ssl-verify", "s3-unencrypted",
    "etcd-s3", "etcd-s3-insecure", "etcd-s3-skip-ssl-verify", "etcd-s3-unencrypted", "archive", "to-latest",
    "dry-run",
  ]
  /// Flags of one letter that take a value.
  private static let valued: Set<String> = ["w", "d"]
  /// Switches that are on unless they are turned off.
  private static let on: Set<String> = [
    "insecure-transport", "insecure-discovery", "dest-insecure-transport",
  ]
  /// Which arguments of a command are keys and values, and so may be any bytes.
  private static let keys: [[String]: Range<Int>] = [
    ["get"]: 0..<2, ["put"]: 0..<2, ["del"]: 0..<2, ["watch"]: 0..<2, ["lock"]: 0..<1, ["elect"]: 0..<2,
    ["role", "grant-permission"]: 2..<4, ["role", "revoke-permission"]: 1..<3,
  ]
  /// Flags whose values are.
  private static let keyFlags: Set<String> = ["--prefix", "--dest-prefix"]

  /// Rewrites the arguments of `martlet ctl` and `martlet util`; leaves every other subcommand's alone.
  ///
  /// - Throws: `CtlFailure` for an argument that must be text, and isn't.
  public static func normalise(_ arguments: [String]) throws -> [String] {
    guard let program = arguments.first, program == "ctl" || program == "util" else {
      return arguments
    }
    let end = arguments.firstIndex(of: "--") ?? arguments.endIndex
    var leading: [String] = []
    var command: [String] = []
    var group: any ParsableCommand.Type = program == "ctl" ? CtlCommand.self : UtilCommand.self
    var position = 1
    // Up to the name of the command that does something.
    while position < end {
      let argument = arguments[position]
      position += 1
      guard argument.hasPrefix("-") else {
        let found = find(argument, in: group)
        command.append(found?._commandName ?? argument)
        guard let found, !found.configuration.subcommands.isEmpty else { break }
        group = found
        continue
      }
      leading.append(argument)
      if takesValue(argument), position < end {
        leading.append(arguments[position])
        position += 1
      }
    }
    if command == ["help"] { return ["help", program] + arguments[position..<end] }
    try checkText(leading + arguments[position...], of: command)
    let flags = withJoinedValues(leading + arguments[position..<end]).flatMap { plain($0, of: command) }
    return [program] + command + flags + arguments[end...]
  }

  private static func checkText(_ arguments: [String], of command: [String]) throws {
    guard arguments.contains(where: \.hasStandIns) else { return }
    let keys = keys[command] ?? 0..<0
    var position = 0
    var flag: String?
    var takesFlags = true
    for argument in arguments {
      var isKey = false
      if let name = flag {
        isKey = keyFlags.contains(name)
        flag = nil
      } else if takesFlags, argument == "--" {
        takesFlags = false
        // Behind it stands what is run for each event.
        if command == ["watch"] { position = keys.upperBound }
      } else if takesFlags, argument.hasPrefix("-"), argument != "-" {
        isKey = keyFlags.contains(String(argument.prefix { $0 != "=" }))
        flag = takesValue(argument) ? argument : nil
      } else {
        isKey = keys.contains(position)
        position += 1
      }
      guard isKey || !argument.hasStandIns else {
        throw CtlFailure.arguments(
          "\(GoText.quoted(argument.argumentBytes)) is not UTF-8; only keys and values may be binary")
      }
    }
  }

  /// Values that look like flags (`--rev -1`) stand behind '='.
  private static func withJoinedValues(_ arguments: [String]) -> [String] {
    var joined: [String] = []
    var rest = arguments[...]
    while let argument = rest.popFirst() {
      if argument.hasPrefix("--"), takesValue(argument), let value = rest.first, value.hasPrefix("-") {
        joined.append("\(argument)=\(value)")
        rest.removeFirst()
      } else {
        joined.append(argument)
      }
    }
    return joined
  }

  /// The command that has this name, or the only one whose name begins so.
  private static func find(_ name: String, in group: any ParsableCommand.Type) -> (any ParsableCommand.Type)? {
    let commands = group.configuration.subcommands
    if let command = commands.first(where: { $0._commandName == name }) { return command }
    let candidates = commands.filter { $0._commandName.hasPrefix(name) }
    return candidates.count == 1 ? candidates[0] : nil
  }

  /// Whether the next argument is the flag's value.
  private static func takesValue(_ flag: String) -> Bool {
    guard flag.hasPrefix("--") else { return valued.contains(String(flag.dropFirst())) }
    return !flag.contains("=") && !flag.hasPrefix("--no-")
      && !switches.contains(String(flag.dropFirst(2)))
  }

  /// One flag, or one value. Nothing for a switch that is turned off, and was anyway.
  private static func plain(_ argument: String, of command: [String]) -> [String] {
    // `-wtable`
    if argument.count > 2, argument.hasPrefix("-"), valued.contains(String(argument.dropFirst().prefix(1))),
      !argument.hasPrefix("--"), argument.dropFirst(2).first != "="
    {
      return [String(argument.prefix(2)), String(argument.dropFirst(2))]
    }
    guard argument.hasPrefix("--"), let equals = argument.firstIndex(of: "=") else {
      return [argument]
    }
    let flag = String(argument[..<equals])
    let name = String(flag.dropFirst(2))
    let value = argument[argument.index(after: equals)...]
    guard switches.contains(name) else { return value.isEmpty ? [flag, ""] : [argument] }
    switch value {
    case "true", "1", "t", "T", "TRUE", "True": return [flag]
    case "false", "0", "f", "F", "FALSE", "False":
      let isOn =
        on.contains(name) || (command.first == "user" && name == "interactive")
        || (command == ["snapshot", "restore"] && name == "mark-compacted")
      return isOn ? ["--no-\(name)"] : []
    default: return [argument]
    }
  }
}
