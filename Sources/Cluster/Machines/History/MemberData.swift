import Foundation
import Linux
import Persistence
import Primitives
import Replica
import StoreMember

/// What the files of a machine's store members say, also while the members are stopped.
public struct MemberData: Sendable {
  private let members: [String]

  public init(machine directory: String) {
    members = Disk.names(in: directory + "/store").sorted().map { "\(directory)/store/\($0)" }
  }

  /// In hexadecimal digits; nil before a member's first start.
  public var storeCluster: String? {
    members.lazy.compactMap { StoreIdentity.clusterID(ofDataIn: $0) }.first.map { String($0, radix: 16) }
  }

  /// Nil for data that only 0.3 has run on, and until the first leader has drawn the id.
  public var historyID: String? {
    files.lazy.compactMap { try? $0.load()?.history.id }.first { $0 != 0 }?.historyText
  }

  /// Whether every member has given way to another history.
  public var hasStoodDown: Bool { !members.isEmpty && files.allSatisfy { (try? $0.standDown())?.successor ?? 0 != 0 } }

  /// Whether no member can ever start with its data: it has none, or has stood down for any reason.
  public var isLost: Bool { storeCluster == nil || files.allSatisfy { (try? $0.standDown()) != nil } }

  private var files: [HistoryFiles] { members.map { HistoryFiles(in: $0, on: LinuxFileSystem()) } }

  /// When a log was last written, in seconds since 1970.
  public var lastWrite: Int64? {
    let logs: [String] = members.flatMap { member in Disk.names(in: member + "/wal").map { "\(member)/wal/\($0)" } }
    return logs.compactMap { (try? FileManager.default.attributesOfItem(atPath: $0))?[.modificationDate] as? Date }
      .max().map { Int64($0.timeIntervalSince1970) }
  }

  /// Undoes the members' own standing down, and keeps them from giving way to the history `successor`.
  public func reinstate(despite successor: String?) throws {
    for member in files {
      if let id = successor.flatMap({ UInt64($0, radix: 16) }) { try member.outlive(id) }
      // A member that has lost its votes must stay down.
      if try member.standDown()?.successor != 0 { try member.reinstate() }
    }
  }
}
