import Foundation
import TestKit
import Testing

extension StoreConformance.CtlCommands {
  @Test(
    "Over TLS our client shows its certificate, and believes no stranger unless told to",
    .needs("openssl"))
  func security() throws {
    let certificates = try TestCertificates()
    for authority in ["ca", "other"] { try certificates.issueAuthority(authority) }
    for name in ["server", "alice"] { try certificates.issue(name, by: "ca") }
    let cluster = try StoreCluster(
      flags: [
        "--cert-file", certificates.path("server.crt"), "--key-file",
        certificates.path("server.key"), "--trusted-ca-file", certificates.path("ca.crt"),
        "--client-cert-auth",
      ], secured: .clients)
    let endpoint = cluster.members[0].endpoint
    let own = ["--cert", certificates.path("alice.crt"), "--key", certificates.path("alice.key")]
    func ctl(
      _ flags: [String], endpoint: String, _ environment: [String: String] = [:], seconds: Int = 20
    ) throws -> Program.Outcome {
      try Peers.martlet!.run(
        ["ctl", "--endpoints", endpoint, "--dial-timeout", "\(seconds)s", "--command-timeout", "\(seconds)s"] + flags
          + ["put", "a", "1"], environment: environment)
    }
    let trust = ["--cacert", certificates.path("ca.crt")]
    #expect(try ctl(trust + own, endpoint: "https://\(endpoint)").output == "OK\n")
    #expect(try ctl(trust + own, endpoint: endpoint).output == "OK\n", "as with etcdctl")
    let fromEnvironment = try ctl(
      [], endpoint: endpoint,
      [
        "ETCDCTL_CACERT": certificates.path("ca.crt"),
        "ETCDCTL_CERT": certificates.path("alice.crt"),
        "ETCDCTL_KEY": certificates.path("alice.key"),
      ])
    #expect(fromEnvironment.output == "OK\n")
    // Whoever shows nothing, or sees a stranger's certificate, gets nowhere; and is told why in a line of the log.
    let strangers = ["--cacert", certificates.path("other.crt")]
    for flags in [trust, strangers + own] {
      let outcome = try ctl(flags, endpoint: "https://\(endpoint)", seconds: 1)
      #expect(outcome.status == 1 && outcome.output.isEmpty, "\(flags)")
      #expect(outcome.errors.hasSuffix("Error: context deadline exceeded\n"), "\(outcome.errors)")
    }
    // So is who shows a certificate that isn't for clients, or another one's key.
    try certificates.issue("printer", by: "ca", for: "serverAuth")
    let (printer, key) = (certificates.path("printer.crt"), certificates.path("printer.key"))
    let unfit = try ctl(trust + ["--cert", printer, "--key", key], endpoint: endpoint, seconds: 1)
    #expect(unfit.errors.contains("\(printer) is not a valid certificate for a TLS client"), "\(unfit.errors)")
    #expect(!unfit.errors.contains(".build/"), "\(unfit.errors)")
    let mixed = try ctl(trust + ["--cert", certificates.path("alice.crt"), "--key", key], endpoint: endpoint)
    #expect(mixed.errors.hasPrefix("Error: the private key \(key) does not match the certificate"), "\(mixed.errors)")
    let careless = try ctl(
      strangers + own + ["--insecure-skip-tls-verify"], endpoint: "https://\(endpoint)")
    #expect(careless.output == "OK\n")
    let missing = try ctl(["--cacert", "/nowhere"], endpoint: endpoint)
    #expect(missing.status == 128 && missing.errors.hasPrefix("Error: open /nowhere: "))
  }
}
