import KubeAPI

/// Turns the claims of a verified token into a user, or refuses them. Pure.
/// Source: Kubernetes, "Authenticating", "Authentication configuration from a file".
struct ClaimRules: Sendable {
  private enum Mapping {
    case claim(String, prefix: String)
    case expression(AccessExpression)

    /// The reserved names, or their beginnings, that the configuration itself spells out and so asks for.
    var requestedNames: [String] {
      switch self {
      case .claim(_, let prefix): ClaimRules.isReserved(prefix) ? [prefix] : []
      case .expression(let expression):
        // A bare `system:` is what a filter against such names looks like.
        expression.source.split { $0 == "'" || $0 == "\"" }.map(String.init)
          .filter { ClaimRules.isReserved($0) && !ClaimRules.reservedPrefixes.contains($0) }
      }
    }

    /// A provider's users may choose names, so a reserved one needs the configuration's word.
    func check(_ name: String, as role: String) throws(AccessFailure) {
      guard ClaimRules.isReserved(name), !requestedNames.contains(where: { name.utf8.starts(with: $0.utf8) }) else {
        return
      }
      throw AccessFailure(
        "the \(role) \(quoted(name)) is reserved for the cluster: give the provider's names a prefix, and bind roles "
          + "to those")
    }
  }

  /// Names that begin so have rights in a cluster whose administrator has never granted them.
  private static let reservedPrefixes: [String] = ["system:", "kubeadm:"]

  private static func isReserved(_ name: String) -> Bool {
    name != "system:authenticated" && reservedPrefixes.contains { name.utf8.starts(with: $0.utf8) }
  }

  private struct Rule {
    let expression: AccessExpression
    let message: String

    init(_ field: ConfigurationField, over variable: AccessExpression.Variable) throws {
      try field.allow("expression", "message")
      expression = try AccessExpression(field["expression"], over: variable, isCondition: true)
      message = try field["message"].text()
    }

    func check(_ value: Value) throws(AccessFailure) {
      if try expression.isTrue(of: value) { return }
      throw AccessFailure(
        "validation expression '\(expression.source)' failed" + (message.isEmpty ? "" : ": \(message)"))
    }
  }

  private let username: Mapping
  private let groups: Mapping?
  private let uid: Mapping?
  private var extra: [(key: String, expression: AccessExpression)] = []
  private var requiredClaims: [(name: String, value: String)] = []
  private var claimRules: [Rule] = []
  private let userRules: [Rule]

  // MARK: Reading

  /// - Parameter entry: an element of `jwt`.
  init(_ entry: ConfigurationField) throws {
    let mappings = entry["claimMappings"]
    try mappings.allow("username", "groups", "uid", "extra")
    guard let username = try Self.mapping(mappings["username"]) else {
      throw mappings["username"].error("needs a claim or an expression")
    }
    self.username = username
    groups = try Self.mapping(mappings["groups"])
    uid = try Self.mapping(mappings["uid"], hasPrefix: false)
    userRules = try entry["userValidationRules"].items().map { try Rule($0, over: .user) }
    for item in try mappings["extra"].items() { try addExtra(item) }
    for item in try entry["claimValidationRules"].items() {
      if item.value.has("claim") {
        try item.allow("claim", "requiredValue")
        requiredClaims.append((try item["claim"].requiredText(), try item["requiredValue"].text()))
      } else {
        claimRules.append(try Rule(item, over: .claims))
      }
    }
    // At many providers, users can enter any address.
    if case .expression(let name) = username, name.source.contains(/claims\.\??email(\W|$)/),
      !([name] + extra.map(\.expression) + claimRules.map(\.expression)).contains(where: {
        $0.source.contains("email_verified")
      })
    {
      throw mappings["username"].error("uses claims.email, so an expression must check claims.email_verified")
    }
  }

  private static func mapping(_ field: ConfigurationField, hasPrefix: Bool = true) throws -> Mapping? {
    try hasPrefix ? field.allow("claim", "expression", "prefix") : field.allow("claim", "expression")
    let (claim, prefix) = (try field["claim"].text(), field["prefix"])
    if try !field["expression"].text().isEmpty {
      guard claim.isEmpty, prefix.value.isNull else {
        throw field.error("an expression can't be combined with claim or prefix")
      }
      return .expression(try AccessExpression(field["expression"], over: .claims))
    }
    if claim.isEmpty { return nil }
    if hasPrefix, prefix.value.isNull { throw prefix.error("is required with a claim; it may be \"\"") }
    return .claim(claim, prefix: try prefix.text())
  }

  private mutating func addExtra(_ item: ConfigurationField) throws {
    try item.allow("key", "valueExpression")
    let key = try item["key"].requiredText()
    let domain = String(key.prefix { $0 != "/" })
    guard key == key.lowercased(), key.count > domain.count + 1, Names.subdomainProblems(domain).isEmpty else {
      throw item["key"].error("must be a domain and a path in lower case, such as example.com/team")
    }
    guard ![".k8s.io", ".kubernetes.io"].contains(where: { ".\(domain)".hasSuffix($0) }) else {
      throw item["key"].error("k8s.io, kubernetes.io and their subdomains are reserved")
    }
    guard !extra.contains(where: { $0.key == key }) else { throw item["key"].error("is given twice") }
    extra.append((key, try AccessExpression(item["valueExpression"], over: .claims)))
  }

  /// Whether a provider's group `system:masters` passes the mapping and the user rules, and is refused only as reserved.
  var refusesAdministrators: Bool {
    let name: String = "system:masters"
    guard let mapping = groups, (try? mapping.check(name, as: "group")) == nil else { return false }
    let claims: [String] =
      switch mapping {
      case .claim(let claim, _): [claim]
      case .expression(let expression): expression.source.split { !$0.isLetter && $0 != "_" }.map(String.init)
      }
    let user: Value = UserInfo(name: "user", groups: [name]).allFields(name: "username")
    guard userRules.allSatisfy({ (try? $0.check(user)) != nil }) else { return false }
    // An expression may expect its claim as a list or as one text.
    let values: [Value] = [.array([.string(name)]), .string(name)]
    return values.contains { value in
      var token: Value = [:]
      for claim in claims { token[claim] = value }
      return (try? groups(of: token))?.contains(name) == true
    }
  }

  // MARK: Applying

  func user(of given: Value) throws(AccessFailure) -> UserInfo {
    let claims = Self.withDoubles(given)
    var user = UserInfo(name: try Self.text(username, claims), groups: try groups(of: claims))
    if user.name.isEmpty { throw AccessFailure("the user name is empty") }
    if case .claim(let name, let prefix) = username {
      if name == "email", claims.find("email_verified") ?? true != true { throw AccessFailure("email not verified") }
      user.name = prefix + user.name
    }
    if let uid { user.uid = try Self.text(uid, claims) }
    if let identifier = claims["jti"].string, !identifier.isEmpty {
      user.extra["authentication.kubernetes.io/credential-id"] = ["JTI=\(identifier)"]
    }
    for (key, expression) in extra {
      if case let values = try expression.texts(of: claims), !values.isEmpty { user.extra[key] = values }
    }
    for (name, value) in requiredClaims where claims[name] != .string(value) {
      throw AccessFailure("the required claim \(name) must be \(quoted(value))")
    }
    for rule in claimRules { try rule.check(claims) }
    for rule in userRules { try rule.check(user.allFields(name: "username")) }
    try username.check(user.name, as: "user name")
    for group in user.groups { try groups?.check(group, as: "group") }
    return user
  }

  private static func text(_ mapping: Mapping, _ claims: Value) throws(AccessFailure) -> String {
    switch mapping {
    case .expression(let expression): return try expression.text(of: claims)
    case .claim(let name, _):
      guard let text = claims[name].string else { throw AccessFailure("the claim \(name) is missing or not a string") }
      return text
    }
  }

  private func groups(of claims: Value) throws(AccessFailure) -> [String] {
    switch groups {
    case nil: return []
    case .expression(let expression): return try expression.texts(of: claims)
    case .claim(let name, let prefix):
      if claims[name].isNull {
        // Reject the token: without its groups, the user would bypass rules and webhooks that deny one of those groups.
        if claims["_claim_names"].has(name) { throw AccessFailure("\(name) is a distributed claim: not supported") }
        return []
      }
      let listed = claims[name].array ?? [claims[name]]
      guard listed.allSatisfy({ $0.string != nil }) else {
        throw AccessFailure("the claim \(name) must be a string or a list of strings")
      }
      return listed.compactMap(\.string).map { prefix + $0 }
    }
  }

  /// To kube-apiserver's expressions, every number of a token is a double.
  private static func withDoubles(_ value: Value) -> Value {
    if case .integer(let number) = value { return .double(Double(number)) }
    if let elements = value.array { return .array(elements.map(withDoubles)) }
    var result = value
    for member in value.members { result.set(member.key, to: withDoubles(member.value)) }
    return result
  }
}

extension UserInfo {
  /// The reverse of `value`. A SubjectAccessReview's spec has the same fields, but calls the name `user`.
  package init(value: Value, name key: String = "username") {
    self.init(name: value[key].string ?? "", uid: value["uid"].string ?? "", groups: value["groups"].strings)
    for member in value["extra"].members { extra[member.key] = member.value.strings }
  }

  /// As `value`, with the empty fields too: expressions read them without `has`.
  func allFields(name key: String) -> Value {
    [key: Value(name), "uid": Value(uid), "groups": Value(groups), "extra": value.find("extra") ?? [:]]
  }
}
