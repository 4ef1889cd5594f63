import Foundation

/// Certificates for tests, made by openssl, each named by its common name and good for 127.0.0.1.
public final class TestCertificates {
  private let folder = TestFolder()
  private var serial = 100

  public init() throws {}

  /// A file's path: `NAME.crt`, `NAME.key` and, of an authority, `NAME.crl`.
  public func path(_ file: String) -> String { "\(folder.path)/\(file)" }

  /// - Parameter root: the authority above this one, if it doesn't sign itself.
  public func issueAuthority(_ name: String, by root: String? = nil) throws {
    if let root {
      return try issue(
        name, by: root, "basicConstraints=critical,CA:TRUE\nkeyUsage=critical,keyCertSign,cRLSign")
    }
    try openssl(
      "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=\(name)"
        + " -keyout \(name).key -out \(name).crt")
  }

  /// Issues a certificate, or a new one in an older one's place.
  ///
  /// - Parameter usage: what for.
  public func issue(
    _ name: String, by authority: String, for usage: String = "serverAuth,clientAuth",
    hosts: String = "IP:127.0.0.1,DNS:localhost"
  ) throws {
    try issue(name, by: authority, "subjectAltName=\(hosts)\nextendedKeyUsage=\(usage)")
  }

  /// The certificate names its issuer in every way there is, as those of easy-rsa do.
  private func issue(_ name: String, by authority: String, _ extensions: String) throws {
    serial += 1
    try Data(
      """
      \(extensions)
      subjectKeyIdentifier=hash
      authorityKeyIdentifier=keyid,issuer:always

      """.utf8
    ).write(to: URL(filePath: path("extensions")))
    try openssl(
      "req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=\(name)"
        + " -keyout \(name).new -out request")
    try openssl(
      "x509 -req -in request -CA \(authority).crt -CAkey \(authority).key -days 2"
        + " -set_serial \(serial) -extfile extensions -out \(name).crt")
    try FileManager.default.removeItemIfThere(path("\(name).key"))
    try FileManager.default.moveItem(atPath: path("\(name).new"), toPath: path("\(name).key"))
  }

  /// Writes an authority's list of revoked certificates, `AUTHORITY.crl`.
  public func revoke(_ names: [String], by authority: String) throws {
    try Data(
      """
      [ca]
      default_ca=d
      [d]
      database=index
      default_md=sha256
      default_crl_days=2
      certificate=\(authority).crt
      private_key=\(authority).key
      """.utf8
    ).write(to: URL(filePath: path("ca.conf")))
    try Data().write(to: URL(filePath: path("index")))
    for name in names { try openssl("ca -config ca.conf -revoke \(name).crt") }
    try openssl("ca -config ca.conf -gencrl -out \(authority).crl")
  }

  private func openssl(_ arguments: String) throws {
    let outcome = try Program(path: "/bin/sh").run(
      ["-c", "cd \(folder.path) && exec openssl \(arguments)"])
    guard outcome.status == 0 else {
      throw ProgramError("openssl \(arguments): \(outcome.errors)")
    }
  }
}

/// A self-signed server certificate for 127.0.0.1 that nobody trusts, and its key. It is valid for a hundred years.
///
/// Both are constants, because unit tests don't run openssl, and `PKI` in `TestKit` would slow every test's build.
public enum UntrustedServer {
  public static let certificate = """
    -----BEGIN CERTIFICATE-----
    MIIBkDCCATagAwIBAgIUW8HeAdGzvqpm0q1FU0ZfHQjiVU4wCgYIKoZIzj0EAwIw
    FDESMBAGA1UEAwwJdW50cnVzdGVkMCAXDTI3MDEwMzE3NDYwMFoYDzIxMjYxMjEw
    MTc0NjAwWjAUMRIwEAYDVQQDDAl1bnRydXN0ZWQwWTATBgcqhkjOPQIBBggqhkjO
    PQMBBwNCAATB2JADHQgBUZ5u2gg57+nS1Cn3LGKJl0Ka3Nin7jeUS0ZKfQNR4DvF
    2os2qB6eIGtUzoEeLj1APYBcAeLrxfZWo2QwYjAdBgNVHQ4EFgQULho1xk7vA0VL
    engyrXCiuVapvvUwHwYDVR0jBBgwFoAULho1xk7vA0VLengyrXCiuVapvvUwDwYD
    VR0TAQH/BAUwAwEB/zAPBgNVHREECDAGhwR/AAABMAoGCCqGSM49BAMCA0gAMEUC
    IDQfJpebiSUnJCnAjstdufYgaOHLlsZM/UpPzr5hRDKdAiEA9c13iWrqESMqhbwF
    6oCJaTXKT/i8CHUB30D2/qoABOg=
    -----END CERTIFICATE-----

    """

  public static let key = """
    -----BEGIN PRIVATE KEY-----
    MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgKwJgA+aDndRSSLY7
    Mg3r0K9Y9AyWmA66/0tBfdeKVqChRANCAATB2JADHQgBUZ5u2gg57+nS1Cn3LGKJ
    l0Ka3Nin7jeUS0ZKfQNR4DvF2os2qB6eIGtUzoEeLj1APYBcAeLrxfZW
    -----END PRIVATE KEY-----

    """
}

extension FileManager {
  fileprivate func removeItemIfThere(_ path: String) throws {
    if fileExists(atPath: path) { try removeItem(atPath: path) }
  }
}
