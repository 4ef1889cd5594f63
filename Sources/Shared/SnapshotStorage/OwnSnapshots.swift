import Foundation
import Linux

/// The names of the scheduled snapshots that were saved in a folder from this data directory. Only these expire.
///
/// A file name doesn't prove ownership: a reinstalled machine has the same name as the lost one, and two machines may
/// share a name. So the list is stored with the data, and is lost together with it. If the list is lost, or the process
/// crashes before adding an entry, the only effect is that some snapshots are never deleted.
public struct OwnSnapshots {
  private static let fileName: String = "own-snapshots.json"

  let idDirectory: String
  let folder: String

  /// Gives up the list, for a data directory that begins a new history. It may be a copy, whose original still owns
  /// those snapshots.
  public static func forget(in idDirectory: String) throws {
    let path: String = "\(idDirectory)/\(fileName)"
    if try Disk.isPresent(path) { try FileManager.default.removeItem(atPath: path) }
  }

  /// Records a new snapshot, and returns the names of all recorded snapshots that still exist.
  func add(_ name: String) throws -> [String] {
    let files: SecretFiles = SecretFiles(directory: idDirectory)
    let bytes: [UInt8] = (try? Disk.read("\(idDirectory)/\(Self.fileName)")) ?? []
    let earlier: [String] = (try? JSONDecoder().decode([String].self, from: Data(bytes))) ?? []
    let names: [String] = earlier.filter { $0 != name && Disk.exists("\(folder)/\($0)") } + [name]
    try files.write(Self.fileName, bytes: Array(JSONEncoder().encode(names)))
    return names
  }
}
