import Foundation
import Prometheus

/// What a process that backs up reports about one destination. Times are seconds since 1970.
///
/// The process keeps the report in a file of its data directory. Readers judge that file by their own clock, so a
/// process that hangs or has died shows as overdue.
public protocol BackupProgress: Codable, Equatable, Sendable {
  /// The folder or the `s3://` URL.
  var destination: String { get }
  /// Why the last attempt failed; nil if it didn't.
  var error: String? { get }
  var overdueAfter: Int64 { get }
  /// The times that readers calculate with.
  var times: [Int64?] { get }
}

extension BackupProgress {
  public func isOverdue(at now: Int64) -> Bool { now > overdueAfter }

  /// Nil for a damaged file, which includes a time that would overflow a reader's arithmetic.
  init?(file: Data) {
    guard let status = try? JSONDecoder().decode(Self.self, from: file),
      status.times.allSatisfy({ (0..<1 << 60).contains($0 ?? 0) })
    else { return nil }
    self = status
  }

  func file() throws -> [UInt8] { Array(try JSONEncoder().encode(self)) }
}

/// The metrics of some reports, whose names have one prefix.
struct ProgressMetrics<Status: BackupProgress> {
  let prefix: String
  /// Each report with the labels of its samples.
  let reports: [(labels: String, status: Status)]

  func add(
    _ name: String, type: String = "gauge", _ help: String, to page: inout PrometheusText, _ value: (Status) -> Int64?
  ) {
    page.family(prefix + name, type, help)
    for (labels, status) in reports {
      if let value = value(status) { page.sample(prefix + name, labels, "\(value)") }
    }
  }

  /// Adds the two metrics that alerts use. The parameters are their help texts.
  func addHealth(failing: String, overdue: String, at now: Int64, to page: inout PrometheusText) {
    add("failing", failing, to: &page) { $0.error == nil ? 0 : 1 }
    add("overdue", overdue, to: &page) { $0.isOverdue(at: now) ? 1 : 0 }
  }
}
