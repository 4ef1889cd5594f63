import ArgumentParser
import DeclaredFlags
import Foundation
import Glibc
import Linux
import Machines
import OrchestratorCommands
import Primitives
import StoreCommands
import Supervisor

/// Finds every flag that would keep one part from starting, without starting it.
///
/// The part's own command checks the user's flags behind those that `martlet up` gives it, so that a value such as
/// `node-cidr-mask-size` meets the cluster's range.
struct PartCheck {
  typealias Refusal = (flag: PartFlag?, message: String)

  /// How far a check goes.
  private enum Depth: Comparable {
    case syntax
    case values
    /// Also the files and addresses that the flags name.
    case machine
  }

  private static let fileSuffixes: [String] = ["-file", "config", "-cafile", "-certfile", "-keyfile"]

  let part: String
  /// The arguments that `martlet up` gives the part.
  var own: [String] = []
  /// The data directory, into which the start may yet write files. Nil leaves files and addresses unchecked.
  var directory: String?
  /// Whether the part listens in the machine's own network.
  var checksAddresses: Bool = false
  /// Whether the start may go on although the part fails, as it does without a store member whose disk has died. The
  /// part's files must then only exist.
  var isDispensable: Bool = false

  func refusals(of all: [PartFlag]) -> [Refusal] {
    let flags: [PartFlag] = all.filter { $0.part == part }
    let refused: [Refusal] = flags.compactMap { flag in
      if case .refused(let advice) = flag.meaning { (flag, advice) } else { nil }
    }
    let passed: [PartFlag] = flags.filter { !$0.arguments.isEmpty }
    guard !passed.isEmpty else { return refused }
    // No flag must be blamed for what the part refuses without it.
    let depths: [Depth] = directory == nil ? [.values] : [.machine, .values]
    let depth: Depth = depths.first { failure(of: [], depth: $0) == nil } ?? .syntax
    let search: Culprits<PartFlag> = Culprits(
      failure: { $0.lazy.compactMap(lack).first ?? failure(of: $0, depth: depth) }, flags: { [$0.name] },
      family: \.family)
    // A flag's last value counts.
    let logs: [Refusal] = ["audit-log-path", "log-outputs", "wal-dir"].compactMap { name -> Refusal? in
      guard let flag = passed.last(where: { $0.name == name }), let problem = unwritablePath(of: flag) else {
        return nil
      }
      return (flag, problem)
    }
    return refused + search.find(in: passed).faults.map { ($0.setting, $0.message) } + logs
  }

  private func failure(of flags: [PartFlag], depth: Depth) -> String? {
    guard let type: any ParsableCommand.Type = PartFlag.command(of: part) else { return nil }
    let given: [String] = (depth == .syntax ? [] : own) + flags.flatMap(\.arguments)
    let command: any ParsableCommand
    do {
      command = try type.parseAsRoot(
        part == "store" ? EntryPoint.storeArguments(given) : Array(Orchestrator.normalise([part] + given).dropFirst()))
    } catch { return type.message(for: error) }
    guard depth > .syntax, let checked = command as? any CheckedPart else { return nil }
    // A pipe can be read only once.
    let readsFiles: Bool = depth == .machine && !flags.contains { isPending($0) || Disk.type($0.value) == S_IFIFO }
    do {
      try checked.checkValues()
      if readsFiles, !isDispensable { try checked.checkFiles() }
      return nil
    } catch { return readsFiles || error is UsageFailure ? "\(error)" : nil }
  }

  /// Whether the flag names a file that the start may yet write.
  private func isPending(_ flag: PartFlag) -> Bool {
    guard let directory, flag.value.contains("/"), !Disk.mayExist(flag.value) else { return false }
    return DataDirectory.resolved(flag.value).hasPrefix(DataDirectory.resolved(directory) + "/")
  }

  /// Why the part couldn't write a log that the flag names. Creates nothing.
  private func unwritablePath(of flag: PartFlag) -> String? {
    guard let directory, !isDispensable else { return nil }
    let isList: Bool = flag.name == "log-outputs"
    let paths: [String] =
      isList
      ? flag.value.trimmingCharacters(in: CharacterSet(charactersIn: "[] ")).split(separator: ",").map {
        String($0.trimmingCharacters(in: .whitespaces).trimmingPrefix("file://"))
      } : [flag.value]
    let data: String = DataDirectory.resolved(directory) + "/"
    func parent(_ path: String) -> String { "/" + path.split(separator: "/").dropLast().joined(separator: "/") }
    let streams: [String] = isList ? StoreLogOutputs.streamNames : flag.name == "wal-dir" ? [] : ["-"]
    for given in paths where !given.isEmpty && !streams.contains(given) {
      // A path such as /dev/stdout means another file to the part.
      if given.hasPrefix("/dev/") || given.hasPrefix("/proc/") { continue }
      let path: String = DataDirectory.resolved(given)
      var nearest: String = path
      while nearest != "/", !Disk.exists(nearest), Disk.target(ofLink: nearest) == nil { nearest = parent(nearest) }
      // A link that remains is dangling, and opening it may create its target.
      if Disk.target(ofLink: nearest) != nil { continue }
      if faccessat(AT_FDCWD, nearest == path ? path : nearest + "/.", W_OK, AT_EACCESS) != 0 {
        return "can't write \(path): \(errorText(errno))"
      }
      if nearest == path, Disk.exists(path + "/.") != (flag.name == "wal-dir") {
        return "\(path) is \(flag.name == "wal-dir" ? "not " : "")a directory"
      }
      // The store creates no folder for its log, but the start creates the data directory and folders in it.
      let folder: String = parent(path) + "/"
      if isList, !Disk.exists(folder), !folder.hasPrefix(data), !data.hasPrefix(folder) {
        return "\(folder) doesn't exist"
      }
    }
    return nil
  }

  /// The file or the address that the flag names and the machine lacks.
  private func lack(_ flag: PartFlag) -> String? {
    guard directory != nil else { return nil }
    if Self.fileSuffixes.contains(where: flag.name.hasSuffix), flag.name != "server-file", flag.value.hasPrefix("/"),
      !Disk.mayExist(flag.value), !isPending(flag)
    {
      return "\(flag.value) doesn't exist"
    }
    guard checksAddresses, flag.name.hasSuffix("bind-address") || flag.name.hasPrefix("listen-") else { return nil }
    return flag.value.commaSeparated.compactMap(ListenAddress.init).first(where: \.isLacking).map {
      "\($0.address) is not an address of this machine"
    }
  }
}
