import KubeAPI
import KubeSchema

/// ConfigMaps and Secrets: keys and values for pods, at most a mebibyte of them.
package enum Configuration {
  /// The room for all values of one object, in bytes.
  static let size = 1024 * 1024

  static func validateKeys(_ map: Value, _ path: FieldPath) -> [FieldError] {
    map.members.flatMapErrors { member in
      Names.configKeyProblems(member.key).map {
        FieldError.invalid(path.key(member.key), .string(member.key), $0)
      }
    }
  }

  /// How many bytes a base64 text stands for.
  static func size(ofBase64 value: Value) -> Int {
    let text = (value.string ?? "").utf8
    return text.count / 4 * 3 - text.suffix(2).count { $0 == UInt8(ascii: "=") }
  }

  /// An object marked immutable stays as it is, and stays marked.
  static func validateImmutable(
    _ object: Value, _ old: Value, keys: [String]
  ) -> [FieldError] {
    guard old["immutable"] == true else { return [] }
    var errors = FieldErrors()
    let why = "field is immutable when `immutable` is set"
    if object["immutable"] != true {
      errors.append(.forbidden(FieldPath("immutable"), why))
    }
    for key in keys where object[key] != old[key] {
      errors.append(.forbidden(FieldPath(key), why))
    }
    return errors.all
  }
}

struct ConfigMapStrategy: ResourceStrategy {
  func validate(_ map: Value) -> [FieldError] {
    var errors = FieldErrors()
    for member in map["data"].members where map["binaryData"].has(member.key) {
      errors.append(
        .invalid(
          FieldPath("data").key(member.key), .string(member.key),
          "duplicate of key present in binaryData"))
    }
    errors += Configuration.validateKeys(map["data"], FieldPath("data"))
    errors += Configuration.validateKeys(map["binaryData"], FieldPath("binaryData"))
    var size = map["data"].members.reduce(0) { $0 + ($1.value.string?.utf8.count ?? 0) }
    size += map["binaryData"].members.reduce(0) { $0 + Configuration.size(ofBase64: $1.value) }
    if size > Configuration.size {
      // What Go writes for a path without a name.
      errors.append(.tooLong(FieldPath("[]"), limit: Configuration.size))
    }
    return errors.all
  }

  func validateUpdate(_ map: Value, from old: Value) -> [FieldError] {
    Configuration.validateImmutable(map, old, keys: ["data", "binaryData"]) + validate(map)
  }
}

struct SecretStrategy: ResourceStrategy {
  /// The keys that a type of secret must have.
  private static let requiredKeys: [String: [String]] = [
    "kubernetes.io/dockercfg": [".dockercfg"],
    "kubernetes.io/dockerconfigjson": [".dockerconfigjson"],
    "kubernetes.io/ssh-auth": ["ssh-privatekey"],
    "kubernetes.io/tls": ["tls.crt", "tls.key"],
  ]

  /// `stringData` is only a way of writing: it becomes `data`.
  func applyDefaults(_ secret: inout Value) {
    guard let plain = secret.remove("stringData") else { return }
    for member in plain.members {
      secret["data"][member.key] = .string(Base64.encode((member.value.string ?? "").utf8))
    }
  }

  func validate(_ secret: Value) -> [FieldError] {
    var errors = FieldErrors(Configuration.validateKeys(secret["data"], FieldPath("data")))
    let size = secret["data"].members.reduce(0) { $0 + Configuration.size(ofBase64: $1.value) }
    if size > Configuration.size {
      errors.append(.tooLong(FieldPath("data"), limit: Configuration.size))
    }
    let type = secret["type"].string ?? ""
    for key in SecretStrategy.requiredKeys[type] ?? []
    where key == "ssh-privatekey" ? secret["data"][key].isEmpty : !secret["data"].has(key) {
      errors.append(.required(FieldPath("data").key(key)))
    }
    for key in [".dockercfg", ".dockerconfigjson"] where SecretStrategy.requiredKeys[type] == [key] {
      guard let problem = Self.problem(inLogins: secret["data"][key]) else { continue }
      errors.append(.invalid(FieldPath("data").key(key), "<secret contents redacted>", problem))
    }
    if type == "kubernetes.io/service-account-token",
      secret["metadata"]["annotations"]["kubernetes.io/service-account.name"].isEmpty
    {
      errors.append(
        .required(
          FieldPath("metadata").child("annotations").key("kubernetes.io/service-account.name")))
    }
    if type == "kubernetes.io/basic-auth", !secret["data"].has("username"),
      !secret["data"].has("password")
    {
      errors.append(.required(FieldPath("data").key("username")))
      errors.append(.required(FieldPath("data").key("password")))
    }
    return errors.all
  }

  /// Why the logins for registries can't be read; nil for those that are missing, too.
  private static func problem(inLogins text: Value) -> String? {
    guard let bytes = text.string.flatMap(Base64.decode) else { return nil }
    do {
      if case .object = try Value(json: bytes) { return nil }
      return "json: cannot unmarshal into Go value of type map[string]interface {}"
    } catch {
      return error.message
    }
  }

  func validateUpdate(_ secret: Value, from old: Value) -> [FieldError] {
    var errors: [FieldError] = []
    if secret["type"] != old["type"] {
      errors.append(.invalid(FieldPath("type"), secret["type"], "field is immutable"))
    }
    return errors + Configuration.validateImmutable(secret, old, keys: ["data"])
      + validate(secret)
  }
}
