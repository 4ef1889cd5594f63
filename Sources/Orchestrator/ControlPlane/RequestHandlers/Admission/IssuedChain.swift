import KubeAPI
import NIOSSL
import TLSTrust

/// Validates the status with which a signer issues a PodCertificateRequest. A kubelet trusts that the leaf has the
/// pod's key, and renews it by the times in the status. Signatures aren't checked, because the chain may lack its root.
struct IssuedChain {
  private enum Limits {
    static let bytes: Int = 100 << 10
    /// How far `notBefore` may be from the server's time.
    static let skewSeconds: Int64 = 300
    static let shortestSeconds: Int64 = 3_600
    /// The least distance of `beginRefreshAt` from both ends of the certificate's life.
    static let marginSeconds: Int64 = 600
  }

  private static let path: FieldPath = FieldPath("status.certificateChain")

  let request: Value

  private var status: Value { request["status"] }

  func problems(now: Timestamp) -> [FieldError] {
    let text: String = status["certificateChain"].string ?? ""
    func refusal(_ why: String) -> [FieldError] { [.invalid(Self.path, Value(text), why)] }
    if text.utf8.count > Limits.bytes { return [.tooLong(Self.path, limit: Limits.bytes)] }
    let blocks: [PEMBlock] = PEMBlock.all(in: text)
    guard let first: PEMBlock = blocks.first else {
      return refusal("issued certificate chain must contain at least one certificate")
    }
    guard first.label == "CERTIFICATE" else {
      return refusal("issued certificate chain must consist entirely of CERTIFICATE PEM blocks")
    }
    guard let leaf = ParsedCertificate(der: first.der) else {
      return refusal("leaf certificate does not parse as valid X.509")
    }
    var errors: [FieldError] = Self.nameProblems(of: first.der)
    guard RequestedKey(requestDER: CertificateContents.stub(of: request))?.isKey(of: leaf) == true else {
      return errors + refusal("leaf certificate was not issued to the requested public key")
    }
    for field in ["notBefore", "notAfter", "beginRefreshAt"] where status[field].isNull {
      let rule: String =
        field == "beginRefreshAt"
        ? "in the range [notbefore+10min, notafter-10min]" : "consistent with the issued certificate"
      errors.append(.required(FieldPath("status").child(field), "must be present and \(rule)"))
    }
    if !errors.isEmpty { return errors }
    if let error: FieldError = timeProblem(of: leaf, now: now) { return [error] }
    for block in blocks.dropFirst() {
      // The misspelling is Kubernetes'.
      guard block.label == "CERTIFICATE" else {
        return refusal("issued certificate chain must consist entirely of CERTFICATE PEM blocks")
      }
      if ParsedCertificate(der: block.der) == nil {
        return refusal("intermediate certificate does not parse as valid X.509")
      }
    }
    return []
  }

  private func timeProblem(of leaf: ParsedCertificate, now: Timestamp) -> FieldError? {
    func seconds(_ field: String) -> Int64 { status[field].timestamp?.secondsSinceEpoch ?? 0 }
    func invalid(_ field: String, _ why: String) -> FieldError {
      .invalid(FieldPath("status").child(field), status[field], why)
    }
    if seconds("notBefore") != leaf.start {
      return invalid("notBefore", "must be set to the NotBefore time encoded in the leaf certificate")
    }
    let age: Duration = now.since(Timestamp(secondsSinceEpoch: leaf.start))
    if max(age, .zero - age) >= .seconds(Limits.skewSeconds) {
      return invalid("notBefore", "must be set to within 5 minutes of kube-apiserver's current time")
    }
    if seconds("notAfter") != leaf.expiry {
      return invalid("notAfter", "must be set to the NotAfter time encoded in the leaf certificate")
    }
    let (life, most): (Int64, Int64) = (leaf.expiry - leaf.start, request["spec"]["maxExpirationSeconds"].integer ?? 0)
    if life < Limits.shortestSeconds || life > most {
      // Go prints a duration in nanoseconds, and caps it at about 292 years.
      let (nanoseconds, overflows): (Int64, Bool) = life.multipliedReportingOverflow(by: 1_000_000_000)
      let shown: Int64 = !overflows ? nanoseconds : life > 0 ? .max : .min
      let bound: String = life > most ? "<= spec.maxExpirationSeconds (\(most))" : ">= 1 hour"
      return .invalid(Self.path, .integer(shown), "leaf certificate lifetime must be \(bound)")
    }
    if seconds("beginRefreshAt") < leaf.start + Limits.marginSeconds {
      return invalid("beginRefreshAt", "must be at least 10 minutes after status.notBefore")
    }
    return seconds("beginRefreshAt") > leaf.expiry - Limits.marginSeconds
      ? invalid("beginRefreshAt", "must be at least 10 minutes before status.notAfter") : nil
  }

  private static func nameProblems(of leaf: [UInt8]) -> [FieldError] {
    guard let certificate = try? NIOSSLCertificate(bytes: leaf, format: .der) else { return [] }
    var errors: FieldErrors = FieldErrors()
    func refuse(_ name: String, _ why: String) { errors.append(.invalid(path, Value(name), "leaf certificate" + why)) }
    for name in certificate.hosts.names {
      if name.isEmpty { refuse(name, " should not contain empty DNSName") }
      if name.contains("..") { refuse(name, "'s DNSName should not contain '..'") }
      if name.hasPrefix(".") || name.hasSuffix(".") { refuse(name, "'s DNSName should not start or end with '.'") }
    }
    for name in certificate._subjectAlternativeNames() where name.nameType == .email {
      let address: String = String(decoding: name.contents, as: UTF8.self)
      if !isMailbox(address) { refuse(address, " should not contain invalid EmailAddress") }
    }
    return errors.all
  }

  /// Whether a text is `LOCAL@DOMAIN`, bare or in angle brackets after a name. Source: RFC 5322, section 3.4.
  static func isMailbox(_ text: String) -> Bool {
    func isPart(_ part: Substring, orBetween open: Character, _ close: Character) -> Bool {
      if part.count > 2, part.first == open, part.last == close { return true }
      return part.split(separator: ".", omittingEmptySubsequences: false).allSatisfy { atom in
        !atom.isEmpty && atom.allSatisfy { $0.isLetter || $0.isNumber || "!#$%&'*+-/=?^_`{|}~".contains($0) }
      }
    }
    let address: Substring = text.hasSuffix(">") ? text.drop { $0 != "<" }.dropFirst().dropLast() : text[...]
    guard let at: String.Index = address.lastIndex(of: "@") else { return false }
    return isPart(address[..<at], orBetween: "\"", "\"") && isPart(address[at...].dropFirst(), orBetween: "[", "]")
  }
}
