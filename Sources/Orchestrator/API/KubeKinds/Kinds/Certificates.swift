import KubeAPI
import KubeSchema

/// Requests for certificates: made by anybody who may, judged through the subresource `approval`, answered by a
/// signer through the subresource `status`. Source: Kubernetes, "Certificates and Certificate Signing Requests".
struct CertificateSigningRequestStrategy: ResourceStrategy {
  let hasStatus = true

  private static let verdicts: Set<String> = ["Approved", "Denied"]
  /// These conditions are always true, and are never removed.
  private static let finalConditions: [Value] = ["Approved", "Denied", "Failed"]
  private static let usages = [
    "any", "cert sign", "client auth", "code signing", "content commitment", "crl sign",
    "data encipherment", "decipher only", "digital signature", "email protection", "encipher only",
    "ipsec end system", "ipsec tunnel", "ipsec user", "key agreement", "key encipherment",
    "microsoft sgc", "netscape sgc", "ocsp signing", "s/mime", "server auth", "signing",
    "timestamping",
  ]
  /// The shortest life that may be asked for, in seconds.
  private static let shortestLife: Int64 = 600

  /// A kubelet names its first request after a hash in base64url.
  func nameProblems(_ name: String, isPrefix: Bool) -> [String] { Names.pathSegmentProblems(name) }

  /// What was asked for stays as it was.
  func prepareForUpdate(_ request: inout Value, from old: Value) {
    request["spec"] = old["spec"]
    request["status"] = old["status"]
  }

  /// A signer answers, and judges nothing.
  func prepareForStatusUpdate(_ request: inout Value, from old: Value) {
    standardPrepareForStatusUpdate(&request, from: old)
    // A verdict that is removed fails validation, and one that is added fails `CertificateSignerAdmission`.
    for (index, condition) in request["status"]["conditions"].elements.enumerated() where Self.isVerdict(condition) {
      if let stored = Self.condition(condition["type"], of: old) { request["status"]["conditions"][index] = stored }
    }
  }

  /// `approval`: who judges changes nothing but the conditions.
  func prepareForUpdate(_ request: inout Value, from old: Value, subresource: String) {
    let conditions = request["status"]["conditions"]
    standardPrepareForStatusUpdate(&request, from: old)
    request["status"] = old["status"]
    request["status"]["conditions"] = conditions
  }

  func fillTimes(_ request: inout Value, from old: Value, now: Timestamp) {
    for (index, var condition) in request["status"]["conditions"].elements.enumerated() {
      let stored: Value = Self.condition(condition["type"], of: old) ?? .null
      let since: Value = stored["status"] == condition["status"] ? stored["lastTransitionTime"] : .null
      condition.setDefault("lastUpdateTime", to: Value(now))
      condition.setDefault("lastTransitionTime", to: since.isNull ? Value(now) : since)
      request["status"]["conditions"][index] = condition
    }
  }

  private static func condition(_ type: Value, of request: Value) -> Value? {
    request["status"]["conditions"].elements.first { $0["type"] == type }
  }

  private static func isVerdict(_ condition: Value) -> Bool {
    verdicts.contains(condition["type"].string ?? "")
  }

  func validate(_ request: Value) -> [FieldError] {
    let path = FieldPath("spec")
    let spec = request["spec"]
    var errors = FieldErrors()
    let text = spec["request"].string.flatMap { Base64.decode($0) } ?? []
    if !String(decoding: text, as: UTF8.self).contains("-----BEGIN CERTIFICATE REQUEST-----") {
      errors.append(
        .invalid(
          path.child("request"), spec["request"], "PEM block type must be CERTIFICATE REQUEST"))
    }
    if spec["usages"].isEmpty {
      errors.append(.required(path.child("usages"), "usages must be provided"))
    }
    var seen: Set<String> = []
    for (index, usage) in spec["usages"].strings.enumerated() {
      if !Self.usages.contains(usage) {
        errors.append(.notSupported(path.child("usages").index(index), .string(usage), Self.usages))
      }
      if !seen.insert(usage).inserted { errors.append(.duplicate(path.child("usages").index(index), .string(usage))) }
    }
    errors += Self.signerProblems(spec["signerName"], path.child("signerName"))
    if let seconds = spec["expirationSeconds"].integer, seconds < Self.shortestLife {
      errors.append(
        .invalid(
          path.child("expirationSeconds"), .integer(seconds),
          "may not specify a duration less than \(Self.shortestLife) seconds (10 minutes)"))
    }
    return errors.all + validateConditions(request)
  }

  private static func signerProblems(_ name: Value, _ path: FieldPath) -> [FieldError] {
    let text = name.string ?? ""
    if text.isEmpty { return [.required(path)] }
    if text == "kubernetes.io/legacy-unknown" {
      return [.invalid(path, name, "the legacy signerName is not allowed via this API version")]
    }
    let parts = text.split(separator: "/", omittingEmptySubsequences: false).map(String.init)
    guard parts.count == 2, parts[0].contains("."), Names.subdomainProblems(parts[0]).isEmpty,
      parts[0].split(separator: ".").allSatisfy({ Names.labelProblems(String($0)).isEmpty }),
      Names.subdomainProblems(parts[1]).isEmpty
    else {
      return [
        .invalid(
          path, name,
          "must be a fully qualified domain and path of the form 'example.com/signer-name'")
      ]
    }
    return []
  }

  private func validateConditions(_ request: Value) -> [FieldError] {
    let path = FieldPath("status").child("conditions")
    var types: Set<String> = []
    var errors = FieldErrors()
    for (index, condition) in request["status"]["conditions"].elements.enumerated() {
      let (type, status, place): (Value, Value, FieldPath) = (condition["type"], condition["status"], path.index(index))
      let allowed: [String] = Self.finalConditions.contains(type) ? ["True"] : ["False", "True", "Unknown"]
      if type.isEmpty { errors.append(.required(place.child("type"))) }
      if status.isEmpty {
        errors.append(.required(place.child("status")))
      } else if !allowed.contains(status.string ?? "") {
        errors.append(.notSupported(place.child("status"), status, allowed))
      }
      if !types.insert(type.string ?? "").inserted { errors.append(.duplicate(place.child("type"), type)) }
    }
    if Self.verdicts.isSubset(of: types) {
      errors.append(
        .invalid(path, .string("Approved, Denied"), "Approved and Denied conditions are mutually exclusive"))
    }
    return errors.all
  }

  func validateStatusUpdate(_ request: Value, from old: Value) -> [FieldError] {
    var errors = FieldErrors(validateConditions(request))
    let path = FieldPath("status").child("conditions")
    for type in Self.finalConditions
    where Self.condition(type, of: old) != nil && Self.condition(type, of: request) == nil {
      errors.append(.forbidden(path, "updates may not remove a condition of type \(type)"))
    }
    if case let issued = old["status"]["certificate"], !issued.isEmpty, request["status"]["certificate"] != issued {
      errors.append(.forbidden(FieldPath("status.certificate"), "updates may not modify existing certificate content"))
    }
    return errors.all
  }
}

extension TablePrinter {
  static let certificateSigningRequest = TablePrinter(columns: [
    .name, .age,
    Column("SignerName", description: "The requested signer."),
    Column("Requestor", description: "The requesting user."),
    Column("RequestedDuration", description: "The requested certificate lifetime."),
    Column("Condition", description: "The status of the request."),
  ]) { request, now in
    let spec = request["spec"]
    let types = request["status"]["conditions"].elements.compactMap { $0["type"].string }
    var words = ["Approved", "Denied"].filter(types.contains)
    if words.isEmpty, !types.contains("Failed") { words.append("Pending") }
    if types.contains("Failed") { words.append("Failed") }
    if !request["status"]["certificate"].isEmpty { words.append("Issued") }
    return [
      Cell.name(request), Cell.age(request, now), Cell.text(spec["signerName"]),
      Cell.text(spec["username"]), duration(spec["expirationSeconds"].integer),
      .string(words.joined(separator: ",")),
    ]
  }

  private static func duration(_ seconds: Int64?) -> Value {
    guard let seconds, seconds > 0 else { return "<none>" }
    if seconds % 86_400 == 0, seconds >= 2 * 86_400 { return .string("\(seconds / 86_400)d") }
    if seconds % 3_600 == 0 { return .string("\(seconds / 3_600)h") }
    return .string(seconds % 60 == 0 ? "\(seconds / 60)m" : "\(seconds)s")
  }
}
