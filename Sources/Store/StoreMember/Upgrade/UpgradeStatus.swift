import Foundation
import Linux
import Primitives
import Replica
import SnapshotStorage

/// How far a member's cluster can go back to an earlier release. The member keeps this in its data directory. Times are
/// seconds since 1970.
public struct UpgradeStatus: Codable, Equatable, Sendable {
  /// For each feature level, the newest earlier release that has no higher one. `Docs/Reference/Releases.md` lists them.
  private static let earlierReleases: [UInt16: String] = [5: "0.1.2", 6: "0.2.3", 7: "0.4"]
  private static let fileName: String = "upgrade.json"
  private static let requestName: String = "finalize-upgrade"
  /// How long `finalize` waits for the new level.
  private static let timeout: Duration = .seconds(30)

  public var level: UInt16 = 0
  /// The higher level that all members know; nil if there is none.
  public var pendingLevel: UInt16?
  /// Whether the member's own release knows a higher level than the cluster has.
  var knowsMore: Bool = false
  /// `ReplicaCore.lastUpgrade`, and when the member learned of that entry or of `pendingLevel`.
  var lastUpgrade: UInt64 = 0
  var since: Int64?
  /// When the hold ends; nil before any upgrade.
  public var until: Int64?

  /// Reads the value of `--upgrade-hold`.
  public static func hold(_ text: String) throws -> Duration {
    guard let hold = GoDuration.parseWithDays(text), hold <= .seconds(3_650 * 86_400) else {
      throw UsageFailure("--upgrade-hold must be a duration such as 72h or 7d, or 0, not '\(text)'")
    }
    return hold
  }

  /// Takes the member's view of its cluster. The hold begins again with each member that changes its release.
  mutating func observe(
    level: FeatureLevel, pending: FeatureLevel?, lastUpgrade: LogIndex, hold: Duration, at now: Int64
  ) {
    if lastUpgrade.rawValue > self.lastUpgrade || pending != nil && pending?.rawValue != pendingLevel { since = now }
    // A finalized upgrade is over.
    if level.rawValue > self.level, self.level != 0 { since = nil }
    (self.level, pendingLevel) = (level.rawValue, pending?.rawValue)
    self.lastUpgrade = max(self.lastUpgrade, lastUpgrade.rawValue)
    if pending != nil, since == nil { since = now }
    until = since.map { $0 + hold.components.seconds }
  }

  /// Whether an upgrade is under way, or was made within the hold's time.
  public func isRecent(at now: Int64) -> Bool { knowsMore || now < until ?? 0 }

  public var summary: String {
    let release: String = Self.earlierReleases[level].map { "release \($0)" } ?? "the previous release"
    if pendingLevel != nil, let until {
      return
        "you can go back to \(release) until \(CivilTime.text(of: until)), when the store leaves feature level \(level)"
    }
    if knowsMore { return "some members run an older release; you can go back to \(release) (feature level \(level))" }
    guard Self.earlierReleases[level] != nil else { return "the store's feature level \(level) is final" }
    return "you can go back to \(release) at any time, because that release also supports feature level \(level)"
  }

  // MARK: The files

  /// - Parameter directory: the data directory of a member, or of `martlet up`.
  private static func members(in directory: String) -> [String] {
    ([directory] + Disk.names(in: directory + "/store").sorted().map { "\(directory)/store/\($0)" })
      .filter { Disk.exists("\($0)/\(fileName)") }
  }

  /// The status with the highest level among a machine's members; nil if none has one that can be read.
  public static func read(in directory: String) -> UpgradeStatus? {
    members(in: directory).compactMap { member -> UpgradeStatus? in
      guard let bytes = try? Disk.read("\(member)/\(fileName)"),
        let status = try? JSONDecoder().decode(Self.self, from: Data(bytes))
      else { return nil }
      return [status.since, status.until].allSatisfy { (0..<1 << 60).contains($0 ?? 0) } ? status : nil
    }.max { $0.level < $1.level }
  }

  func write(in directory: String) throws {
    try Disk.write(Array(JSONEncoder().encode(self)), to: "\(directory)/\(Self.fileName)", isDurable: false)
  }

  // MARK: Finalizing

  /// Whether a `finalize` is waiting for this member. The request of a command that was killed expires.
  static func isRequested(in directory: String, at now: Int64) -> Bool {
    Disk.readLine("\(directory)/\(requestName)").flatMap { UInt32($0) }
      .map { abs(now - Int64($0)) <= timeout.components.seconds } ?? false
  }

  /// Asks a machine's running members to end the hold, and waits for that.
  ///
  /// - Returns: a sentence on the outcome.
  public static func finalize(in directory: String) async throws -> String {
    let status: UpgradeStatus = try await require(in: directory)
    guard let level = status.pendingLevel else {
      guard !status.knowsMore else { throw StartFailure("cannot finalize: \(status.summary)") }
      return "There is nothing to finalize: \(status.summary)."
    }
    let requests: [String] = members(in: directory).map { "\($0)/\(requestName)" }
    defer { for path in requests { unlink(path) } }
    for path in requests { try Disk.write(Array("\(SnapshotSchedule.now)".utf8), to: path, mode: 0o644) }
    let end: ContinuousClock.Instant = .now + timeout
    while read(in: directory)?.level ?? 0 < level {
      guard .now < end else {
        throw StartFailure("the store's feature level hasn't risen yet: check that the member runs and has a quorum")
      }
      try await Task.sleep(for: .milliseconds(100))
    }
    return "The upgrade is final: the store has feature level \(level)."
  }

  public static func require(in directory: String) async throws -> UpgradeStatus {
    // A member writes the file within a second of becoming ready.
    for _ in 0..<30 where Disk.exists(directory) && members(in: directory).isEmpty {
      try await Task.sleep(for: .milliseconds(100))
    }
    guard let status = read(in: directory) else {
      throw StartFailure(
        "cannot read \(fileName) in \(directory): give the --data-dir of a member that runs this release")
    }
    return status
  }
}
