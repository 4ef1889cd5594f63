import APIServer
import DeclaredFlags
import Machines
import Primitives

/// Decides which of the service's stored flags a new `martlet up --service` keeps: those that it doesn't replace or unset.
struct ServiceFlags {
  /// One flag with its value, as it was typed.
  struct Flag: Equatable {
    var words: [String]

    var name: String { String(words[0].dropFirst(2).prefix { $0 != "=" }) }
    var value: String { UpOptions.value(of: "--" + name, in: words) ?? "" }
    /// What `--unset-flag` calls it. Each flag of a part is a setting of its own.
    var title: String { partFlag?.title ?? name }

    private var partFlag: PartFlag? { name == "extra-config" ? try? PartFlag(value) : nil }

    /// Whether the value may name a file below the working directory.
    func isRelativePath(exists: (String) -> Bool) -> Bool {
      let path: String = partFlag?.value ?? value
      guard !path.isEmpty, !path.hasPrefix("/") else { return false }
      return ["-dir", "-file", "-path", "config"].contains(where: title.hasSuffix) || exists(path)
    }
  }

  static let unsetName: String = "unset-flag"
  /// The flags that ask for something once, and those that the service adds by itself.
  private static let neverKept: Set<String> = Set(JoinFlags.declaredFlags.keys)
    .union(["unset-access", "rehearsal-pods", "keep-pods", "data-dir"])

  let kept: [Flag]
  /// Without the flags that the new command line repeats unchanged.
  let dropped: [Flag]

  /// - Parameters:
  ///   - stored: the service's command line.
  ///   - given: the new one.
  init(stored: [String], given: [String]) {
    let new: [Flag] = Self.flags(in: given)
    let unset: [String] = new.filter { $0.name == Self.unsetName }.flatMap(\.value.commaSeparated)
      .map { String($0.trimmingPrefix("--")) }
    let groups: [String] = new.filter { $0.name == "unset-access" }.flatMap(\.value.commaSeparated)
    let replaced: Set<String> = UpConfigFile.withAlternatives(new.map { "--" + $0.title })
    func isKept(_ flag: Flag) -> Bool {
      if let group: String = AccessOptions.group(of: flag.name), groups.contains(group) || groups.contains("all") {
        return false
      }
      return !replaced.contains(flag.title)
        && !unset.contains { ["all", flag.name, flag.title].contains($0) || flag.title.hasPrefix($0 + "-") }
    }
    let old: [Flag] = Self.flags(in: stored).filter { !Self.neverKept.contains($0.name) }
    kept = old.filter(isKept)
    dropped = old.filter { flag in !isKept(flag) && !new.contains { $0.name == flag.name && $0.value == flag.value } }
  }

  /// - Parameter line: begins with its subcommand.
  static func flags(in line: [String]) -> [Flag] {
    line.dropFirst().reduce(into: []) { flags, word in
      if word.hasPrefix("--"), flags.last?.words != ["--node-argument"] {
        flags.append(Flag(words: [word]))
      } else if !flags.isEmpty {
        flags[flags.count - 1].words.append(word)
      }
    }
  }

  static func withoutUnsetting(_ line: [String]) -> [String] {
    line.prefix(1) + flags(in: line).filter { $0.name != unsetName }.flatMap(\.words)
  }
}
