import Primitives

/// What a store member's data directory says about damage and its repair.
struct RepairFacts {
  private static let day: Int64 = 86_400
  /// For how many days damage is reported.
  private static let reportedDays: Int64 = 7
  /// A member that finds damage this many times within a day stops repairing itself.
  private static let mostInADay: Int = 3

  var directory: String
  /// The file `repairs`: for each damage a line of seconds since 1970, a space, and the cause.
  var history: String = ""
  var isRepairing: Bool = false
  /// The folders with the damaged files.
  var kept: [String] = []
  /// Seconds since 1970.
  var now: Int64

  /// Oldest first. The file lies on a failing disk, so lines that make no sense are skipped.
  private var recent: [(time: Int64, cause: Substring)] {
    let period: ClosedRange<Int64> = (now - Self.reportedDays * Self.day)...(now + Self.reportedDays * Self.day)
    return history.split(separator: "\n").compactMap { line in
      let words: [Substring] = line.split(separator: " ", maxSplits: 1)
      guard words.count == 2, let time = Int64(words[0]), period.contains(time) else { return nil }
      return (time, words[1])
    }
  }

  /// None for a sound member.
  var findings: [Finding] {
    var found: [Finding] = []
    if isRepairing {
      found.append(
        .warning(
          "StoreMemberRepairing", "the member in \(directory) is getting its data back, and can't lead until then",
          remedy: "keep the other members running; if this lasts, read the member's log"))
    }
    let recent: [(time: Int64, cause: Substring)] = recent
    guard let last = recent.last else { return found }
    var cause: String = "the member in \(directory) found damaged files"
    if recent.count > 1 { cause += " \(recent.count) times in \(Self.reportedDays) days, last" }
    cause += " at \(CivilTime.text(of: last.time)): \(last.cause)"
    if recent.count(where: { now - $0.time < Self.day }) >= Self.mostInADay {
      cause += "; after \(Self.mostInADay) times in 24 hours it no longer repairs itself"
    }
    var remedy: String = "check the disk with 'dmesg' and 'smartctl', and replace it if it fails"
    if !kept.isEmpty { remedy += "; the damaged files are kept in \(kept.listed)" }
    return found + [.warning("StoreFilesDamaged", cause, remedy: remedy)]
  }
}
