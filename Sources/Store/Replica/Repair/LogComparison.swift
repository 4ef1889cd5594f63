import Persistence
import Primitives

/// Advises the operator of a damaged member that has no majority to repair it: which log to go on from, and what each
/// choice loses.
///
/// Logs are ranked as in an election, by the term and then the index of their last entry. The first in that order has
/// every committed entry that any of the others has, which isn't true of the longest.
public struct LogComparison: Sendable {
  /// Another voter, and its log's end if it has answered.
  public typealias Voter = (name: String, report: LogReport?)

  /// What is left of the damaged member's log; nil if nothing can be used.
  private let own: LogRemains?
  private let others: [Voter]

  public init(own: LogRemains?, others: [Voter]) { (self.own, self.others) = (own, others) }

  /// The best log among the voters that have answered.
  private var rival: (name: String, report: LogReport)? {
    others.compactMap { voter in voter.report.map { (name: voter.name, report: $0) } }
      .max { ($0.report.term, $0.report.index) < ($1.report.term, $1.report.index) }
  }

  /// The voter to go on from; nil if the damaged member's own log is the best known one.
  public var betterVoter: (name: String, report: LogReport)? {
    guard let rival, let own else { return rival }
    return (rival.report.term, rival.report.index) >= (own.lastTerm, own.lastIndex) ? rival : nil
  }

  /// - Parameters:
  ///   - salvage: the steps that start the damaged member with what is left of its log.
  ///   - repair: the command that replaces the damaged member. The text ends with it, if it has it.
  public func advice(salvage: String, repair: String) -> String {
    let silent: String = others.filter { $0.report == nil }.map(\.name).joined(separator: ", ")
    var sentences: [String] = [facts]
    if others.count == 1 {
      sentences.append("The other member is no majority by itself")
    } else {
      sentences.append("To lose nothing, get a majority of the other members running, and then start this one again")
    }
    if !silent.isEmpty {
      sentences.append(
        "Every other choice loses the entries that exist only at \(silent). If files are left there, compare them first "
          + "with 'martlet util salvage --dry-run': the best log has the highest term, and then the highest entry")
    }
    return (sentences + choices(salvage, repair)).joined(separator: ". ")
  }

  private var facts: String {
    let ends: [String] = others.map { name, report in
      report.map { "\(name)'s ends at entry \($0.index) of term \($0.term)" } ?? "\(name) doesn't report its log"
    }
    let usable: String? = own.map { "is usable through entry \($0.lastIndex) of term \($0.lastTerm)" }
    return (["this member's log \(usable ?? "can't be used")"] + ends).joined(separator: ", ")
  }

  private func choices(_ salvage: String, _ repair: String) -> [String] {
    let force: String =
      "once with --force-new-cluster, add the other sound members again, and repair and start one damaged member after "
      + "the other; this one with: \(repair)"
    if let (name, report) = betterVoter {
      return [
        "The best known log is \(name)'s, and going on from it loses \(loss(choosing: report)): restart the sound member "
          + "\(name) \(force)"
      ]
    }
    let elsewhere: String = "If another member has the best log, restart that one \(force)"
    guard let own else { return ["If no member has a usable log, restore a backup", elsewhere] }
    guard let (name, report) = rival else {
      return [
        "If this member has the best log, going on from it loses \(own.loss): \(salvage), once with --force-new-cluster "
          + "if no majority is left", elsewhere,
      ]
    }
    // A salvaged member votes only if it is one of two voters.
    let mayVote: Bool = others.count == 1
    return [
      "Don't go on from \(name), which would lose \(loss(choosing: report))",
      "The best known log is this member's, and going on from it loses \(own.loss): \(salvage)"
        + (mayVote ? "" : ", once with --force-new-cluster, and then add the other members again"),
    ]
  }

  /// The entries of the damaged member that a cluster with another voter's log lacks.
  private func loss(choosing report: LogReport) -> String {
    guard let own else { return "any entries after \(report.index)" }
    let beyond: String? = LogRemains.entries(after: report.index, through: own.writtenIndex)
    // The end of a log of an earlier term may have been replaced since.
    if report.term < own.lastTerm { return beyond.map { "at least \($0)" } ?? "all entries after term \(report.term)" }
    return beyond.map { own.isEndKnown ? $0 : "at least \($0)" } ?? "no entry that this member is known to have had"
  }
}
