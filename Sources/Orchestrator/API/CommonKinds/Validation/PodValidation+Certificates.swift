import KubeAPI
import KubeSchema

/// The projections `clusterTrustBundle` and `podCertificate`.
extension PodValidation {
  private static let keyTypes: [String] = ["RSA3072", "RSA4096", "ECDSAP256", "ECDSAP384", "ECDSAP521", "ED25519"]

  /// The files of one projected volume, which must all have different paths.
  struct ProjectedFiles {
    let volume: FieldPath
    var paths: Set<String> = []
  }

  mutating func validate(trustBundle source: Value, _ path: FieldPath, _ files: inout ProjectedFiles) {
    let (name, signer, selector): (Value, Value, Value) = (
      source["name"], source["signerName"], source["labelSelector"]
    )
    switch (name.isNull, signer.isNull) {
    case (true, true): errors.append(.required(path, "either name or signerName must be specified"))
    case (false, false): errors.append(.invalid(path, source, "only one of name and signerName may be used"))
    case (false, true):
      if name.isEmpty { errors.append(.required(path.child("name"), "must be a valid object name")) }
      check(name, path.child("name")) { name in
        SignerName(ofBundle: name).bundleNameProblems(name).map { "not a valid clustertrustbundlename: \($0)" }
      }
      if !selector.isNull {
        errors.append(
          .invalid(path.child("labelSelector"), selector, "labelSelector must be unset if name is specified"))
      }
    case (true, false):
      if signer.isEmpty { errors.append(.required(path.child("signerName"), "must be a valid signer name")) }
      errors += SignerName(signer).problems(path.child("signerName"))
      errors += SelectorValidation.validate(selector, path.child("labelSelector"))
    }
    add(file: source["path"].asText, path.child("path"), to: &files)
  }

  mutating func validate(podCertificate source: Value, _ path: FieldPath, _ files: inout ProjectedFiles) {
    let signer: SignerName = SignerName(source["signerName"])
    errors += signer.problems(path.child("signerName"))
    validate(userAnnotations: source["userAnnotations"], path.child("userAnnotations"))
    supported(source["keyType"], Self.keyTypes, path.child("keyType"))
    if let seconds: Int64 = source["maxExpirationSeconds"].integer, !signer.lifetimes.contains(seconds) {
      let (least, most): (Int64, Int64) = (signer.lifetimes.lowerBound, signer.lifetimes.upperBound)
      let why: String = "if provided, maxExpirationSeconds must be " + (seconds < least ? ">= \(least)" : "<= \(most)")
      errors.append(.invalid(path.child("maxExpirationSeconds"), .integer(seconds), why))
    }
    let fields: [String] = ["credentialBundlePath", "keyPath", "certificateChainPath"].filter { !source[$0].isEmpty }
    for field in fields { add(file: source[field], path.child(field), to: &files) }
    if fields.isEmpty {
      errors.append(.required(path, "specify at least one of credentialBundlePath, keyPath, and certificateChainPath"))
    }
  }

  /// Validates the annotations that a pod passes to its signer. Unlike those of an object, each needs a domain.
  package mutating func validate(userAnnotations: Value, _ path: FieldPath) {
    var bytes: Int = 0
    for annotation in userAnnotations.members {
      bytes += annotation.key.utf8.count + (annotation.value.string?.utf8.count ?? 0)
      required(Value(annotation.key.lowercased()), path) { key in
        let problems: [String] = Names.qualifiedNameProblems(key)
        return problems.isEmpty && !key.contains("/")
          ? ["must be a domain-prefixed key (such as \"acme.io/foo\")"] : problems
      }
    }
    if bytes > Names.annotationsSize { errors.append(.tooLong(path, limit: Names.annotationsSize)) }
  }

  private mutating func add(file: Value, _ path: FieldPath, to files: inout ProjectedFiles) {
    validateLocalPath(file, path)
    if !files.paths.insert(file.string ?? "").inserted {
      errors.append(.invalid(files.volume, file, "conflicting duplicate paths"))
    }
  }
}
