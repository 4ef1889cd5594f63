import ClusterPlan

/// What a machine has recorded about the other histories of its cluster.
struct HistoryFacts {
  var record: HistoryRecord
  var advice: HistoryAdvice

  /// None for a machine of the only history.
  var findings: [Finding] {
    if let text = record.replacedBy.map(advice.stoodDown) {
      return [.failure("StoodDown", text.cause, remedy: text.remedy)]
    }
    if record.claim.isRehearsal {
      return [.warning("Rehearsal", advice.rehearsal.cause, remedy: advice.rehearsal.remedy)]
    }
    guard record.claim.isSplit, case let text = advice.split(record.claim) else { return [] }
    return [.failure("ClusterSplit", text.cause, remedy: text.remedy)]
  }
}
