import ClusterPlan
import Diagnostics
import Foundation
import Linux
import Machines
import Primitives
import Supervisor

extension ServiceFlags {
  /// Marks a command line that has the kept flags already. No flag has this name.
  private static let complete: String = "--\(unsetName)=.kept"

  /// Replaces a `martlet up --service` by one that also has the stored flags that it keeps. Returns if there are none.
  ///
  /// This runs before the parser, which would refuse a flag that is valid only beside a kept one.
  static func adoptStored(_ typed: [String]) throws {
    guard typed.first == "up" || typed.first == "node" && typed.contains("--supervise"), typed.contains("--service"),
      Set(typed).isDisjoint(with: [complete, "--help", "-h"]),
      // The installation reports a file that can't be read, and replaces a damaged one.
      let service: ServiceSettings = try? ServiceSettings.load()
    else { return }
    let isAlike: Bool = typed.first == service.arguments.first
    let given: [String] = isAlike ? typed : asUp(typed)
    var stored: [String] = isAlike ? service.arguments : asUp(service.arguments)
    let expanded: [String] = try UpConfigFile.expand(given)
    let directory: String? = UpOptions.value(of: "--data-dir", in: expanded)
    // The flags of another data directory belong to another cluster.
    guard directory.map(service.runs) ?? true else { return }
    if (try? HistoryRecord(directory: service.dataDirectory))?.isFresh == true {
      // A restore has chosen its store's ports.
      stored = stored.prefix(1) + flags(in: stored).filter { $0.name != "store-ports" }.flatMap(\.words)
    }
    // The keys of a new file replace stored flags, which would otherwise override them.
    let hasNewFile: Bool = UpOptions.value(of: "--config", in: given) != UpOptions.value(of: "--config", in: stored)
    let plan: ServiceFlags = ServiceFlags(stored: stored, given: hasNewFile ? expanded : given)
    try plan.enterWorkingDirectory(of: service, given: flags(in: given))
    plan.report()
    service.restoreEnvironment()
    let place: [String] = directory == nil ? ["--data-dir", service.dataDirectory] : []
    var line: [String] = given
    line.insert(contentsOf: place + plan.kept.flatMap(\.words), at: 1)
    try LastStart.execute(line + [complete])
  }

  /// Translates `martlet node --supervise`, without the default directory that the service doesn't use.
  private static func asUp(_ line: [String]) -> [String] {
    line.first == "up" ? line : ["up"] + SupervisedNode.normalise(line) { false }.dropFirst(3)
  }

  /// The service has one working directory, from which the relative paths of kept and of new flags must start.
  private func enterWorkingDirectory(of service: ServiceSettings, given: [Flag]) throws {
    guard !kept.isEmpty, let former: String = service.workingDirectory, !Disk.isSameFile(former, ".") else { return }
    guard given.contains(where: { $0.isRelativePath(exists: Disk.exists) }) else {
      // Without that directory, the check of a kept path names the missing file.
      _ = chdir(former)
      return
    }
    guard let flag: Flag = kept.first(where: { $0.isRelativePath { Disk.exists("\(former)/\($0)") } }) else { return }
    throw UsageFailure(
      "the service's \(Self.text(of: [flag])) is relative to \(former): run this command there, or give absolute paths")
  }

  private func report() {
    if !dropped.isEmpty { printNow("martlet: the service drops its former values of: \(Self.text(of: dropped))") }
    guard !kept.isEmpty else { return }
    printNow("martlet: the service keeps its other flags (--\(Self.unsetName) removes one): \(Self.text(of: kept))")
  }

  /// Only the names, because a value may hold a secret, and the output may go to a log.
  private static func text(of flags: [Flag]) -> String {
    var names: [String] = []
    names.merge(flags.map { $0.title == $0.name ? "--" + $0.name : $0.title }, most: .max)
    return names.joined(separator: ", ")
  }
}
