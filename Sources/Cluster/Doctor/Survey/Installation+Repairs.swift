import Linux
import SnapshotStorage

extension Installation {
  /// The `store` check. Repairs are reported also where no member answers: they may be the reason.
  func storeAndRepairs() async throws -> [Finding] {
    let repairs: [Finding] = try await blocking { Self.repairs(in: directory).flatMap(\.findings) }
    do { return try await store().filter { repairs.isEmpty || $0.status != .ok } + repairs } catch {
      return [Finding(error)] + repairs
    }
  }

  /// - Parameter directory: the data directory of a machine or of a standalone store.
  static func repairs(in directory: String, now: Int64 = SnapshotSchedule.now) -> [RepairFacts] {
    func paths(in folder: String, prefix: String = "") -> [String] {
      Disk.names(in: folder).filter { $0.hasPrefix(prefix) }.sorted().map { "\(folder)/\($0)" }
    }
    return ([directory] + paths(in: directory + "/store")).map { member in
      RepairFacts(
        directory: member, history: String(decoding: (try? Disk.read(member + "/repairs")) ?? [], as: UTF8.self),
        isRepairing: Disk.exists(member + "/repairing"),
        kept: [member, member + "/wal"].flatMap { paths(in: $0, prefix: "damaged-") }, now: now)
    }
  }
}
