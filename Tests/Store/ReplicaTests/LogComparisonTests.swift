import Primitives
import Raft
import Replica
import Testing

@testable import Persistence

/// The advice of a member whose log is usable through entry 499 of term 3, and had reached entry 500.
@Suite struct LogComparisonTests {
  /// - Parameter ends: the index and term that each other voter reports.
  private func advice(_ ends: [String]) -> String {
    let own = LogRemains(
      verdict: .incomplete, lastIndex: LogIndex(499), lastTerm: Term(3), writtenIndex: LogIndex(500), isEndKnown: true,
      isAlone: false, directory: "", identity: LogIdentity(clusterID: 1, memberID: NodeID(1)),
      snapshot: SnapshotMetadata(index: .zero, term: .zero, membership: Membership(voters: [])),
      hardState: HardState(), stretches: [], mark: nil, generation: 1)
    let others: [LogComparison.Voter] = zip("ACDE", ends).map { (String($0), LogReport(text: "1 2 \($1)\n")) }
    return LogComparison(own: own, others: others).advice(salvage: "SALVAGE", repair: "REPAIR") + "$"
  }

  @Test func namesTheBestLogAndWhatEachChoiceLoses() {
    let cases: [([String], String)] = [
      (["", "4 3"], "Don't go on from C, which would lose the 496 entries 5 to 500"),
      (["", "4 3"], "is this member's, and going on from it loses entry 500: SALVAGE, once with --force-new-cluster"),
      (["4 3"], "is this member's, and going on from it loses entry 500: SALVAGE$"),
      (["", "4 3"], "loses the entries that exist only at A."),
      (["", "900 2"], "Don't go on from C, which would lose all entries after term 2"),
      (["", "499 3"], "loses entry 500: restart the sound member C once"),
      (["500 3"], "loses no entry that this member is known to have had: restart the sound member A"),
      (["", "600 3", "450 4", ""], "restart the sound member D"),
      (["", "4 3", "9 3", ""], "loses entry 500: SALVAGE, once with --force-new-cluster"),
      (["", "4 3", "", ""], "SALVAGE, once with --force-new-cluster"),
      (["", ""], "If this member has the best log, going on from it loses entry 500"),
    ]
    for (ends, words) in cases { #expect(advice(ends).contains(words), "\(advice(ends))") }
  }
}
