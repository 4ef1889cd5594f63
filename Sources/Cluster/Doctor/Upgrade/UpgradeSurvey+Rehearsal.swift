import ClusterPlan
import Machines

extension UpgradeSurvey {
  /// A rehearsal serves nobody, so the end of its pods doesn't hold up an upgrade.
  func rehearsal() throws -> [Finding] {
    guard try HistoryRecord(directory: directory).claim.isRehearsal else { return [] }
    return [
      .warning(
        "RehearsalRunsNoPods", "this machine belongs to a rehearsal, which will run no pods",
        remedy: "to run them, start the new release with --rehearsal-pods")
    ]
  }
}
