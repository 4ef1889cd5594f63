import KubeAPI

/// The Secret that an Ingress names for basic authentication. It is in the Ingress's namespace.
public struct PasswordSecret: Sendable, Hashable {
  /// One check must not take a core for longer than about a second.
  private enum Limits {
    static let bcryptCost: Int = 14
    static let shaRounds: Int = 1_000_000
  }

  public let name: String
  /// Whether each key is a user. Otherwise the key `auth` has an htpasswd file.
  public let isMap: Bool

  public init(name: String, isMap: Bool) { (self.name, self.isMap) = (name, isMap) }

  init?(_ reader: inout AnnotationReader, namespace: String) {
    guard !["none", "off", "false"].contains(reader.peek("auth-type")), reader.choice("auth-type", of: ["basic"]) != nil
    else { return nil }
    if reader.peek("auth-secret") == nil { reader.reject("auth-type", "it needs auth-secret") }
    isMap = reader.choice("auth-secret-type", of: ["auth-file", "auth-map"]) == "auth-map"
    let found = reader.read("auth-secret") { text in
      let name = text.dropFirst(text.hasPrefix(namespace + "/") ? namespace.count + 1 : 0)
      guard !name.isEmpty, name.count <= 253, name.allSatisfy({ $0.isWord || $0 == "-" || $0 == "." }) else {
        throw InvalidValue("it must name a Secret in the Ingress's namespace")
      }
      return String(name)
    }
    guard let found else { return nil }
    name = found
  }

  /// The usable password hashes, by user.
  public func hashes(in secret: Value) -> [String: String] {
    Dictionary(entries(in: secret).filter { isUsable($0.hash) }) { first, _ in first }
  }

  /// The Secret's `data` with nothing but these hashes, which is all that a node may read.
  public func reducedData(of secret: Value) -> Value {
    let hashes = hashes(in: secret).sorted { $0.key < $1.key }
    var data: Value = [:]
    if isMap {
      for (user, hash) in hashes { data[user] = Value(Base64.encode(hash.utf8)) }
    } else if !hashes.isEmpty {
      data["auth"] = Value(Base64.encode(hashes.map { "\($0):\($1)\n" }.joined().utf8))
    }
    return data
  }

  /// The message quotes nothing from the Secret.
  func problem(in secret: Value?) -> IngressProblem? {
    guard let secret else { return .badPasswords(secret: name, "it is not found, so the Ingress answers 503") }
    let all = entries(in: secret)
    let unusable = all.count { !isUsable($0.hash) }
    if all.isEmpty {
      return .badPasswords(
        secret: name, "it has no users\(isMap ? "" : " in the key auth"), so the Ingress answers 503")
    }
    guard unusable > 0 else { return nil }
    return .badPasswords(
      secret: name,
      "\(unusable) of \(all.count) users can't sign in: the hash is of an unknown kind, or exceeds bcrypt cost "
        + "\(Limits.bcryptCost) or \(Limits.shaRounds) rounds")
  }

  private func entries(in secret: Value) -> [(user: String, hash: String)] {
    func text(_ value: Value) -> String { String(decoding: value.string.flatMap(Base64.decode) ?? [], as: UTF8.self) }
    if isMap { return secret["data"].members.map { ($0.key, text($0.value).trimmed) } }
    return text(secret["data"]["auth"]).split(whereSeparator: \.isNewline).filter { $0.first != "#" }.map { line in
      let fields = line.split(separator: ":", omittingEmptySubsequences: false)
      return (String(fields[0]), fields.count > 1 ? fields[1].trimmed : "")
    }
  }

  private func isUsable(_ hash: String) -> Bool {
    if ["{SHA}", "{SSHA}", "{PLAIN}"].contains(where: { hash.hasPrefix($0) }) { return true }
    let parts = hash.split(separator: "$", omittingEmptySubsequences: false)
    // DES crypt hashes aren't accepted in a map: any 13-character value would look like one and be exposed to nodes.
    guard parts.count >= 4, parts[0].isEmpty else {
      return !isMap && hash.count == 13 && hash.allSatisfy { $0.isWord && $0 != "_" || $0 == "." || $0 == "/" }
    }
    switch parts[1] {
    case "apr1", "1": return true
    case "2a", "2b", "2y": return Int(parts[2]) ?? .max <= Limits.bcryptCost
    case "5", "6": return !parts[2].hasPrefix("rounds=") || Int(parts[2].dropFirst(7)) ?? .max <= Limits.shaRounds
    default: return false
    }
  }
}
