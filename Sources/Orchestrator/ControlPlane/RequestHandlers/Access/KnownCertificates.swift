import Foundation
import KubeAPI
import KubeClient
import Prometheus

/// A cache of parsed client certificates, and a histogram of the remaining lifetime of each request's certificate.
///
/// A request only increments its certificate's count. The histogram catches up when it is scraped.
struct KnownCertificates: Sendable {
  private struct Entry {
    let user: UserInfo
    let expiry: Date
    /// Requests that the histogram doesn't have yet.
    var uses: Int = 1
  }

  /// Kubernetes' bounds, in hours. Alerts fire at a week and at a day.
  private static let hours: [Double] = [0, 0.5, 1, 2, 6, 12, 24, 48, 96, 168, 720, 2_160, 4_320, 8_640]

  private var entries: [Data: Entry] = [:]
  private var lifetimes: MetricHistogram = MetricHistogram(bounds: hours.map { $0 * 3_600 })

  mutating func use(_ certificate: Data) -> UserInfo? {
    guard let index = entries.index(forKey: certificate) else { return nil }
    entries.values[index].uses += 1
    return entries.values[index].user
  }

  mutating func add(_ certificate: Data, of user: UserInfo, expiry: Date) {
    if entries.count >= Authenticator.Limits.rememberedCertificates {
      catchUp()
      entries.removeAll()
    }
    entries[certificate] = Entry(user: user, expiry: expiry)
  }

  mutating func addMetrics(to page: inout PrometheusText) {
    catchUp()
    let name = "apiserver_client_certificate_expiration_seconds"
    page.family(name, "histogram", "Remaining life of the certificates that authenticated requests.")
    lifetimes.write(name, "", to: &page)
  }

  private mutating func catchUp() {
    let now = Timestamp.now.date
    for index in Array(entries.indices) where entries.values[index].uses > 0 {
      lifetimes.add(entries.values[index].expiry.timeIntervalSince(now), times: entries.values[index].uses)
      entries.values[index].uses = 0
    }
  }
}
