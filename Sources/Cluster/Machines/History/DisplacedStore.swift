import ClusterPlan
import Glibc
import Linux
import Primitives

/// The real store that a rehearsal on one of the original's servers has moved aside.
public struct DisplacedStore {
  /// What a restore moves aside beside the store, in the order in which it is put back.
  private static let companions: [String] = [MachineState.fileName, "pki", "kubeconfig", "api-servers"]

  private let directory: String
  private let folder: String

  /// Nil unless the machine is a rehearsal, and had a store before its restores.
  public init?(machine directory: String) {
    func isRehearsal(_ folder: String) -> Bool {
      (try? HistoryRecord(directory: folder)).map { $0.claim.isRehearsal || $0.isFresh } ?? false
    }
    // The names end in times, which have the same length.
    let folders: [String] = Disk.names(in: directory).filter { $0.hasPrefix(OwnFiles.restorePrefix) }.sorted(by: >)
    guard (try? HistoryRecord(directory: directory))?.claim.isRehearsal == true,
      let folder = folders.map({ "\(directory)/\($0)" }).first(where: { !isRehearsal($0) }),
      Disk.exists(folder + "/store")
    else { return nil }
    (self.directory, self.folder) = (directory, folder)
  }

  /// Moves the rehearsal aside, and the real store back. The machine must be stopped. An interrupted call can be
  /// repeated.
  func putBack() throws {
    let companions: [String] = Self.companions.filter { Disk.exists("\(folder)/\($0)") }
    try OwnFiles(in: directory).moveAside(["store"] + companions, formerState: MachineState(directory: directory))
    // The rehearsal's record counts for nothing once another store lies beside it, so it is replaced last.
    for name in companions + ["store", HistoryRecord.fileName] where Disk.exists("\(folder)/\(name)") {
      guard rename("\(folder)/\(name)", "\(directory)/\(name)") == 0 else {
        throw StartFailure("cannot move \(folder)/\(name) to \(directory): \(errorText(errno))")
      }
    }
    try HistoryPlan(directory: directory).record.save(directory: directory)
  }
}
