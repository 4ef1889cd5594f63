import Diagnostics
import Foundation
import Linux
import Primitives

/// Moves a data directory's files aside, and a restore's files into their places, whatever interrupts that.
///
/// A restore takes effect with one rename: its staging folder, which holds this plan too, becomes `.martlet-restoring`.
/// Whoever locks the directory next makes the renames that are left. So no start finds half of each cluster, or none.
public struct RestoreSwap: Codable, Equatable {
  private typealias Move = (from: String, to: String, isDone: Bool)

  static let folderName: String = ".martlet-restoring"
  private static let planName: String = "plan.json"

  /// The name of the folder for the old files.
  let aside: String
  /// The paths below the directory, in the order of their renames.
  let old: [String]
  let new: [String]

  /// - Parameters:
  ///   - new: the names in the staging folder. The last one leaves the directory first, and arrives last.
  ///   - outdated: files that are moved aside without a replacement.
  public init(in directory: String, new: [String], outdated: [String]) throws {
    var time: Int = Int(Date().timeIntervalSince1970)
    while Disk.mayExist("\(directory)/\(OwnFiles.restorePrefix)\(time)") { time += 1 }
    aside = "\(OwnFiles.restorePrefix)\(time)"
    old = try (new.reversed() + outdated).filter { try Disk.isPresent("\(directory)/\($0)") }
    self.new = new
  }

  /// Call it with the directory's lock.
  ///
  /// - Returns: the folder that holds the old files; nil if there were none.
  public func run(from staging: String, in directory: String) throws -> String? {
    try commit(from: staging, in: directory)
    try finish(in: directory)
    return old.isEmpty ? nil : "\(directory)/\(aside)"
  }

  /// Finishes a restore that was interrupted, if there is one. Call it with the directory's lock.
  static func resume(in directory: String) throws {
    let folder: String = "\(directory)/\(folderName)"
    guard try Disk.isPresent(folder) else { return }
    // The plan is removed first, once all is done or undone.
    guard let plan: [UInt8] = try Disk.ifPresent(Disk.read("\(folder)/\(planName)")) else {
      return try Disk.removeTree(folder)
    }
    guard let swap = try? JSONDecoder().decode(Self.self, from: Data(plan)) else {
      throw StartFailure("an interrupted restore has left \(folder), which is damaged: remove it, and restore again")
    }
    try swap.finish(in: directory)
    say("finished the restore that was interrupted")
  }

  func commit(from staging: String, in directory: String) throws {
    try SecretFiles(directory: staging).write(Self.planName, bytes: Array(JSONEncoder().encode(self)))
    guard rename(staging, "\(directory)/\(Self.folderName)") == 0 else {
      throw StartFailure("cannot rename \(staging): \(errorText(errno)); nothing was changed")
    }
    try Disk.syncDirectory(directory)
  }

  /// Undoes all renames if one of them fails, as it does for a mount point.
  private func finish(in directory: String) throws {
    let folder: String = "\(directory)/\(Self.folderName)"
    let aside: String = "\(directory)/\(self.aside)"
    let leaving: [Move] = try old.map { name in
      let target: String = aside + "/" + name.replacingOccurrences(of: "/", with: "-")
      return ("\(directory)/\(name)", target, try Disk.isPresent(target))
    }
    let moves: [Move] =
      try leaving + new.map { ("\(folder)/\($0)", "\(directory)/\($0)", try !Disk.isPresent("\(folder)/\($0)")) }
    if !old.isEmpty { mkdir(aside, 0o700) }
    for (index, move) in moves.enumerated() where !move.isDone && rename(move.from, move.to) != 0 {
      let failure: String = "cannot move \(move.from) to \(move.to): \(errorText(errno))"
      // The undoing stops at a failure, so that the old store never returns beside the new keys.
      guard moves[..<index].reversed().allSatisfy({ rename($0.to, $0.from) == 0 }) else {
        throw StartFailure("\(failure); the former files are in \(aside), and the next start tries again")
      }
      rmdir(aside)
      try Self.end(folder, in: directory)
      throw StartFailure("\(failure); the restore has changed nothing")
    }
    if !old.isEmpty { try Disk.syncDirectory(aside) }
    try Self.end(folder, in: directory)
  }

  private static func end(_ folder: String, in directory: String) throws {
    try Disk.syncDirectory(directory)
    try Disk.removeTree("\(folder)/\(planName)")
    try Disk.syncDirectory(folder)
    try Disk.removeTree(folder)
  }
}
