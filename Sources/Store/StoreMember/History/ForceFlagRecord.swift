import Persistence
import Primitives
import Replica

/// Remembers whether a member's last start had `--force-new-cluster`. That separates a flag left in the settings
/// from one that was given again. Asking the peers is not enough: after a power cut, none does.
struct ForceFlagRecord {
  private static let name: String = "force-flag"
  private static let on: [UInt8] = Array("on\n".utf8)
  private static let off: [UInt8] = Array("off\n".utf8)

  let directory: String
  let fileSystem: any FileSystem

  /// Whether the member has run with the flag, and hasn't been started without it since.
  func isOn() throws(PersistenceError) -> Bool {
    if let content = try read() { return content != Self.off }
    // Earlier releases kept no record, but their history names the member that was forced.
    guard let saved = try? HistoryFiles(in: directory, on: fileSystem).load() else { return false }
    return saved.history.cause == .forceNewCluster && saved.history.forkedBy == saved.identity.member
  }

  /// Whether the member has ever run with the flag.
  func wasUsed() throws(PersistenceError) -> Bool {
    if try read() != nil { return true }
    return try isOn()
  }

  /// Call this once the flag has done its work.
  func turnOn() throws(PersistenceError) {
    if try read() != Self.on { try fileSystem.replace(Self.name, in: directory, with: Self.on) }
  }

  /// A member that was never forced gets no file.
  func turnOff() throws(PersistenceError) {
    if try isOn() { try fileSystem.replace(Self.name, in: directory, with: Self.off) }
  }

  private func read() throws(PersistenceError) -> [UInt8]? {
    let path: String = "\(directory)/\(Self.name)"
    guard try fileSystem.size(path) != nil else { return nil }
    return try fileSystem.read(path, at: 0, count: Self.off.count)
  }
}
