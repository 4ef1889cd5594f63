import ClusterPlan
import Linux
import Machines
import SnapshotStorage

extension Installation {
  /// The `store` check. Repairs are reported also where no member answers: they may be the reason.
  func storeAndRepairs() async throws -> [Finding] {
    let repairs: [Finding] = try await blocking { Self.repairs(in: directory).flatMap(\.findings) }
    let history: [Finding] = try await blocking {
      guard let record = try? HistoryPlan(directory: directory).record else { return [] }
      return HistoryFacts(record: record, advice: HistoryAdvice(directory: directory)).findings
    }
    do { return try await history + store().filter { repairs.isEmpty || $0.status != .ok } + repairs } catch {
      return history + [Finding(error)] + repairs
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
