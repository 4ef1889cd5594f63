import Cron
import Foundation
import Primitives

/// When snapshots are taken, in the machine's time zone. Times are seconds since 1970.
public struct SnapshotSchedule: Sendable {
  /// The defaults are those of k3s.
  public static let defaultCron: String = "0 */12 * * *"
  public static let defaultRetention: Int = 5

  let text: String
  private let cron: CronSchedule

  public init(_ text: String, flag: String) throws(UsageFailure) {
    self.text = text
    do { cron = try CronSchedule(text) } catch {
      throw UsageFailure(
        "\(flag) '\(text)' is not a schedule such as '\(Self.defaultCron)' or '@every 6h'", cause: error)
    }
    guard cron.next(after: Self.now, offset: { _ in 0 }) != nil else {
      throw UsageFailure("\(flag) '\(text)' never matches any date")
    }
  }

  public static var now: Int64 { Int64(Date().timeIntervalSince1970) }

  /// `@every` counts from 1970, so that restarts don't put a snapshot off for ever.
  func next(after time: Int64) -> Int64 {
    let next: Int64? = cron.next(after: time, since: 0) { moment in
      Int64(TimeZone.current.secondsFromGMT(for: Date(timeIntervalSince1970: Double(moment))))
    }
    return next ?? time + 5 * 365 * 86_400
  }
}
