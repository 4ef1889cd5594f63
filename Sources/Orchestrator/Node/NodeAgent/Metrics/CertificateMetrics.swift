import Foundation
import KubeAPI
import KubeClient
import PKI
import Prometheus
import X509

/// The state of the node's certificates, under kubelet's names.
enum CertificateMetrics {
  /// Reports on the certificates that are in use, which may lag behind the files.
  static func follow(client: APIClient, serving: @escaping @Sendable () -> String?) {
    for isClient in [true, false] { countRenewalErrors(0, isClient: isClient) }
    ComponentMetrics.shared.collect("certificates") { page in
      let own = client.certificatePEM.map { String(decoding: $0, as: UTF8.self) }
      for (role, pem) in [("client", own), ("server", serving())] {
        guard let expiry = CABundle(pem ?? "").certificates.first?.notValidAfter else { continue }
        let name = "kubelet_certificate_manager_\(role)_ttl_seconds"
        page.family(name, "gauge", "Time until the \(role) certificate expires.")
        page.sample(name, "", "\(Int(expiry.timeIntervalSince(Timestamp.now.date)))")
      }
    }
  }

  static func countRenewalErrors(_ count: Int, isClient: Bool) {
    let name = "kubelet_\(isClient ? "certificate_manager_client" : "server")_expiration_renew_errors"
    ComponentMetrics.shared.count(.init(name, "Failed renewals of the certificate."), by: count)
  }
}
