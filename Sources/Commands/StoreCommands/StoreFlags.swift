import ArgumentParser
import DeclaredFlags
import Diagnostics
import EtcdTools
import Foundation
import Primitives
import StoreMember

/// etcd's ways of giving flags, brought into the one form that the argument parser knows.
///
/// etcd takes `-name x`, `--name x`, `-name=x` and `--name=x` alike, booleans without a value or as
/// `--flag=true`, and each flag as an environment variable too (`--data-dir` is `ETCD_DATA_DIR`); a flag on
/// the command line wins. Every flag has a second name, with `experimental-` before it.
enum StoreFlags {
  /// The flags that the argument parser knows.
  private static let kinds: [String: FlagValue] = StoreCommand.declaredFlags.filter { $0.key != withoutEffect }

  /// Whether a flag is true where it stands without a value.
  private static func isBoolean(_ name: String) -> Bool {
    kinds[name] == .boolean || kinds[name] == .nothing || StoreFlagTable.flags[name]?.isSwitch == true
  }

  /// What `etcd` is besides a member.
  private static let proxies = ["gateway", "grpc-proxy"]

  /// Rewrites the arguments of `martlet store`; leaves every other subcommand's alone.
  ///
  /// - Throws: `UsageFailure` for etcd's flags and proxies that are not here, saying why, and for a
  ///   configuration file that makes no sense; `StartFailure` for one that can't be read.
  static func normalise(
    _ arguments: [String], environment: [String: String] = ProcessInfo.processInfo.environment
  ) throws -> [String] {
    guard arguments.first == "store" else { return arguments }
    if let program = arguments.dropFirst().first, proxies.contains(program) {
      throw UsageFailure(
        "'\(program)' is not included; run etcd's in front of this store: etcd \(program) start --endpoints=...")
    }
    if let path = configFile(arguments, environment) {
      let flags = try StoreConfigFile.arguments(in: path).map(withPlainValue)
      LogFormat.choose(arguments: ["store"] + flags, environment: [:])
      let fromFile = try normalise(["store"] + flags, environment: [:])
      let dropped = try restrictions(in: rewritten(arguments, environment)).subtracting(restrictions(in: fromFile))
      if let name = dropped.min() {
        throw UsageFailure("--\(name) would be ignored, since \(isOverruled): set it in \(path)")
      }
      return fromFile + overruled(arguments, environment)
    }
    return try rewritten(arguments, environment)
  }

  /// Flags that keep somebody out.
  private static let restricting: Set<String> = [
    "client-cert-auth", "trusted-ca-file", "client-crl-file", "client-cert-allowed-cn", "client-cert-allowed-hostname",
    "peer-client-cert-auth", "peer-trusted-ca-file", "peer-crl-file", "peer-cert-allowed-cn",
    "peer-cert-allowed-hostname", "cipher-suites", "tls-min-version", "protected-prefixes", "cors", "host-whitelist",
    "etcd-s3-encryption-key-file", "etcd-s3-endpoint-ca",
  ]

  /// The names of those that rewritten arguments turn on.
  private static func restrictions(in arguments: [String]) -> Set<String> {
    let usual: [String] = ["--tls-min-version=TLS1.2", "--cors=*", "--host-whitelist=*"]
    let given = arguments.filter { $0.hasPrefix("--") && !$0.hasSuffix("=false") && !usual.contains($0) }
    return restricting.intersection(given.map { String($0.dropFirst(2).prefix { $0 != "=" }) })
  }

  /// The flags of the command line, and those of the environment that it lacks.
  private static func rewritten(_ arguments: [String], _ environment: [String: String]) throws -> [String] {
    var result = ["store"]
    var given: Set<String> = []
    var rest = arguments.dropFirst()
    while let argument = rest.popFirst() {
      guard argument.hasPrefix("-"), argument.count > 2, Int64(argument) == nil else {
        result.append(argument)
        continue
      }
      let body = argument.drop { $0 == "-" }
      let parts = body.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
      let name = StoreFlagTable.canonical(String(parts[0]))
      var value = parts.count > 1 ? String(parts[1]) : nil
      given.insert(name)
      let flag = StoreFlagTable.flags[name]
      if value == nil {
        if isBoolean(name) {
          value = "true"
        } else if flag != nil || (rest.first.map { $0.isEmpty || WholeNumber.decimal($0) != nil } ?? false) {
          // A negative number is a value, which the argument parser takes only behind '='; so is nothing, as an unset
          // variable gives it.
          value = rest.popFirst()
        }
      }
      result += try rewritten(name, flag, value)
    }
    for (name, variables) in environmentVariables where !given.contains(name) {
      guard let value = variables.lazy.compactMap({ environment[$0] }).first(where: { !$0.isEmpty }) else { continue }
      result += try rewritten(name, StoreFlagTable.flags[name], value)
    }
    return result + unknown(environment).map { leftOut($0, because: "no flag has this name") }
  }

  /// Values as a YAML file may write them and flags may not: `yes` for a switch that is on, `8.5e+09` for a number.
  private static func withPlainValue(_ argument: String) -> String {
    let booleans = ["yes": "true", "y": "true", "on": "true", "no": "false", "n": "false", "off": "false"]
    let parts = argument.split(separator: "=", maxSplits: 1).map(String.init)
    guard parts.count == 2 else { return argument }
    let name = StoreFlagTable.canonical(String(parts[0].dropFirst(2)))
    if kinds[name] == .number { return "\(parts[0])=\(WholeNumber.decimal(ofYAML: parts[1]) ?? parts[1])" }
    guard let boolean = booleans[parts[1].lowercased()], isBoolean(name) else { return argument }
    return "\(parts[0])=\(boolean)"
  }

  /// One flag as the argument parser takes it.
  private static func rewritten(
    _ name: String, _ flag: StoreFlagTable.Flag?, _ value: String?
  ) throws -> [String] {
    if let flag {
      guard let value else { throw UsageFailure("--\(name) needs a value") }
      // In etcd 3.6, a feature gate has replaced this flag.
      let isGated = name == "feature-gates" && value.commaSeparated.contains("SetMemberLocalAddr=true")
      let ignored = try StoreFlagTable.check(name, flag, value: value).map { [leftOut("--\(name)", because: $0)] } ?? []
      return ignored + (isGated ? ["--set-member-localaddr=true"] : [])
    }
    guard let value else { return ["--\(name)"] }
    switch kinds[name] {
    case .nothing: return try GoBool.parse(value, flag: name) == "true" ? ["--\(name)"] : []
    case .boolean: return ["--\(name)=\(try GoBool.parse(value, flag: name))"]
    case .number: return ["--\(name)=\(WholeNumber.decimal(value) ?? value)"]
    case .text where value.isEmpty:
      // The parser takes nothing as a value only where it stands alone.
      return meansSomethingEmpty.contains(name) ? ["--\(name)", ""] : []
    case .text, nil: return ["--\(name)=\(value)"]
    }
  }

  /// With most flags nothing is the default, as with etcd. These take it as it is, or refuse it.
  private static let meansSomethingEmpty: Set = [
    "name", "initial-cluster-token", "initial-cluster-state", "initial-cluster", "initial-advertise-peer-urls",
    "etcd-s3-endpoint", "torn-write-timeout", "upgrade-hold",
  ]

  // MARK: What was left out

  /// Carries to the member what was given without effect; nobody types it.
  private static let withoutEffect = "without-effect"

  /// For `StoreOperationFlags`: something that was given and left out, with the reason.
  static func leftOut(_ what: String, because reason: String) -> String { "--\(withoutEffect)=\(what): \(reason)" }

  private static let isOverruled = "only the configuration file is used"

  /// The flags and variables that stand beside a configuration file.
  private static func overruled(_ arguments: [String], _ environment: [String: String]) -> [String] {
    let flags: [String] = arguments.compactMap { argument in
      guard argument.hasPrefix("-"), Int64(argument) == nil else { return nil }
      let name = argument.drop { $0 == "-" }.prefix { $0 != "=" }
      return name == "config-file" ? nil : "--\(name)"
    }
    let variables = environmentVariables.flatMap(\.variables).filter { environment[$0]?.isEmpty == false }
    return (flags + variables).map { leftOut($0, because: isOverruled) }
  }

  // MARK: Environment

  /// Each flag with the variables that it is also read from. The first that is set counts: where etcd has a flag under
  /// both names, the experimental one wins.
  private static let environmentVariables: [(name: String, variables: [String])] =
    (kinds.keys.sorted() + StoreFlagTable.flags.keys.sorted()).map { name in
      let names = StoreFlagTable.renamed.filter { $0.value == name }.keys + [name]
      return (name, names.flatMap { [variable("experimental-\($0)"), variable($0)] })
    }

  private static func variable(_ flag: String) -> String {
    "ETCD_" + flag.uppercased().replacing("-", with: "_")
  }

  /// Variables that look like flags, and aren't: misspelt ones, or what Kubernetes makes of a service called `etcd`.
  private static func unknown(_ environment: [String: String]) -> [String] {
    let known = Set(environmentVariables.flatMap(\.variables) + [variable("config-file")])
    return environment.keys.filter { $0.hasPrefix("ETCD_") && !known.contains($0) }.sorted()
  }

  private static func configFile(_ arguments: [String], _ environment: [String: String]) -> String? {
    for (position, argument) in arguments.enumerated() where argument.hasPrefix("-") {
      let body = argument.drop { $0 == "-" }
      if body.hasPrefix("config-file=") { return String(body.dropFirst("config-file=".count)).nilIfEmpty }
      if body == "config-file", position + 1 < arguments.count { return arguments[position + 1].nilIfEmpty }
    }
    return environment[variable("config-file")]?.nilIfEmpty
  }

  static func environmentVariable(_ name: String) -> String? { ProcessInfo.processInfo.environment[name] }
}
