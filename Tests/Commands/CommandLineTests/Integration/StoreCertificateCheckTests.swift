import TestKit
import Testing

@Suite(.needs("openssl")) struct StoreCertificateCheckTests {
  @Test func theStoresCertificatesAreReadIfItUsesThem() throws {
    let files: TestCertificates = try TestCertificates()
    for name in ["a", "b"] { try files.issueAuthority(name) }
    func lines(_ prefix: String, _ certificate: String, _ key: String) -> String {
      UpConfigFileTests().refusals(
        "store.\(prefix)cert-file=\(files.path(certificate))", "store.\(prefix)key-file=\(files.path(key))",
        in: "/no/data"
      ).joined()
    }
    #expect(lines("peer-", "a.crt", "a.key") == "")
    #expect(lines("peer-", "a.crt", "b.key").contains("does not match"))
    #expect(lines("peer-", "a.key", "a.key").contains("holds no certificate"))
    #expect(lines("", "a.crt", "b.key") == "")
    withExtendedLifetime(files) {}
  }
}
