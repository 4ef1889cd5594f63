import Foundation
import Linux

/// The names of the scheduled snapshots that this data's schedule has saved in a folder. Only these expire.
///
/// A name proves nothing: a reinstalled machine has the name of the lost one, and two machines may share one. So the list is
/// kept with the data, and lost with it. Losing it, or a crash before a new entry, only leaves snapshots in place.
struct OwnSnapshots {
  private static let fileName: String = "own-snapshots.json"

  let idDirectory: String
  let folder: String

  /// Records a new snapshot, and returns the names of all own ones.
  func add(_ name: String) throws -> [String] {
    let files: SecretFiles = SecretFiles(directory: idDirectory)
    let bytes: [UInt8] = (try? Disk.read("\(idDirectory)/\(Self.fileName)")) ?? []
    let earlier: [String] = (try? JSONDecoder().decode([String].self, from: Data(bytes))) ?? []
    let names: [String] = earlier.filter { $0 != name && Disk.exists("\(folder)/\($0)") } + [name]
    try files.write(Self.fileName, bytes: Array(JSONEncoder().encode(names)))
    return names
  }
}
