import Foundation

/// How far a run is, and how it went since the last report.
package struct LoadProgress: CustomStringConvertible, Sendable {
  /// Since the start.
  package var seconds: Double
  /// Requests that succeeded since the start.
  package var completed: UInt64
  /// Requests a second.
  var rate: Double
  /// Latencies in milliseconds.
  var p50: Double
  var p99: Double

  package var description: String {
    String(format: "%5.0f s  %9.0f/s  p50 %8.3f ms  p99 %8.3f ms", seconds, rate, p50, p99)
  }
}
