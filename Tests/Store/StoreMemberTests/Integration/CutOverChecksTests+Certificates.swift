import Foundation
import TestKit
import Testing

@testable import StoreMember

extension CutOverChecksTests {
  @Test(.needs("openssl")) func certificatesThatClientsRejectAreNamed() throws {
    let files = try TestCertificates()
    for name in ["ca", "other"] { try files.issueAuthority(name) }
    try files.issueAuthority("middle", by: "ca")
    for (name, issuer) in [("etcd", "ca"), ("new", "ca"), ("foreign", "other"), ("deep", "middle")] {
      try files.issue(name, by: issuer)
    }
    try files.issue("client", by: "ca", for: "clientAuth")
    try ["deep.crt", "middle.crt"].map { try String(contentsOfFile: files.path($0), encoding: .utf8) }.joined()
      .write(toFile: files.path("chain.crt"), atomically: false, encoding: .utf8)
    func server(_ name: String, _ more: String = "") -> String {
      "--listen-client-urls=https://127.0.0.1:2379 --cert-file=\(files.path(name)).crt \(more)"
    }
    let roots = "--move-from-cacert=\(files.path("ca.crt"))"
    for (name, expected) in [
      ("etcd", ""), ("new", ""), ("chain", ""), ("deep", "cert-file"), ("foreign", "cert-file"),
      ("client", "cert-file"), ("missing", "cert-file"), ("middle", "(cert-names) cert-file"),
    ] {
      #expect(try findings(etcd: server("etcd"), member: server(name, roots)) == expected, "\(name)")
    }
    #expect(try findings(etcd: server("etcd"), member: server("foreign")) == "(cert-file)")
    #expect(try findings(etcd: nil, member: server("new", "--advertise-client-urls=https://a.test:1")) == "cert-file")

    let strict = server("etcd", "--client-cert-auth --trusted-ca-file=\(files.path("ca.crt"))")
    #expect(try findings(etcd: strict, member: strict) == "")
    #expect(try findings(etcd: strict, member: server("etcd")) == "trusted-ca-file client-cert-auth")
    #expect(try findings(etcd: server("etcd"), member: strict) == "(trusted-ca-file) (client-cert-auth)")
    let other = strict.replacing("ca.crt", with: "other.crt")
    #expect(try findings(etcd: strict, member: other) == "(trusted-ca-file)")
    let used = "\(other) --move-from-cert=\(files.path("client.crt"))"
    #expect(try findings(etcd: strict, member: used) == "trusted-ca-file")
    #expect(try findings(etcd: strict + " --client-crl-file=list", member: strict) == "client-crl-file")
  }
}
