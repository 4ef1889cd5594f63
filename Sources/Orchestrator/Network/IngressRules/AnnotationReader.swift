import KubeAPI

/// Why an annotation's value can't be used.
struct InvalidValue: Error {
  let cause: String

  init(_ cause: String) { self.cause = cause }
}

/// Reads annotations of ingress-nginx, and records which were read and which are invalid.
struct AnnotationReader {
  static let prefix: String = "nginx.ingress.kubernetes.io/"

  private let annotations: Value
  private let waived: Set<String>
  /// The keys that were read. All other keys are left to `ForeignAnnotations`, so a dependent annotation without its
  /// main annotation is never silently dropped.
  private(set) var readKeys: Set<String> = []
  /// The keys of the ConfigMap's copy that were read, and that the Ingress's own annotations don't replace.
  private(set) var inheritedKeys: Set<String> = []
  private(set) var problems: [IngressProblem] = []

  init(_ annotations: Value) {
    self.annotations = annotations
    waived = ForeignAnnotations.list(annotations[ForeignAnnotations.waiver].string ?? "")
  }

  /// The key that holds a setting: the Ingress's own annotation, or else the copy of ingress-nginx's ConfigMap.
  private func key(_ name: String) -> String {
    let isInherited: Bool = annotations.has(NginxConfigMap.prefix + name) && text(at: Self.prefix + name) == nil
    return (isInherited ? NginxConfigMap.prefix : Self.prefix) + name
  }

  private func text(at key: String) -> String? {
    guard let text = annotations[key].string?.trimmed, !text.isEmpty else { return nil }
    return waived.contains(key) ? nil : text
  }

  /// Nil if the annotation is missing, empty or waived.
  func peek(_ name: String) -> String? { text(at: key(name)) }

  /// Notes that the Ingress's own annotations replace a setting of ingress-nginx's ConfigMap.
  mutating func supersede(_ name: String) {
    if annotations.has(NginxConfigMap.prefix + name) { readKeys.insert(NginxConfigMap.prefix + name) }
  }

  /// Whether the annotation is there without a value, and not waived.
  func isBlank(_ name: String) -> Bool {
    annotations[Self.prefix + name].string?.trimmed.isEmpty == true && !waived.contains(Self.prefix + name)
  }

  /// - Parameter closes: whether an invalid value closes the Ingress. Otherwise the default applies.
  mutating func read<Result>(_ name: String, closes: Bool = true, _ parse: (String) throws -> Result) -> Result? {
    guard let text = peek(name) else { return nil }
    readKeys.insert(key(name))
    if key(name).hasPrefix(NginxConfigMap.prefix) { inheritedKeys.insert(key(name)) }
    supersede(name)
    do { return try parse(text) } catch {
      reject(name, (error as? InvalidValue)?.cause ?? "\(error)", closes: closes)
      return nil
    }
  }

  mutating func reject(_ name: String, _ cause: String, closes: Bool = true) {
    if isBlank(name) { readKeys.insert(Self.prefix + name) }
    problems.append(.invalidAnnotation(key(name), String(cause.prefix(300)), closes: closes))
  }

  /// Returns the value in lower case.
  mutating func choice(_ name: String, of allowed: [String], closes: Bool = true) -> String? {
    read(name, closes: closes) { text in
      if allowed.contains(text.lowercased()) { return text.lowercased() }
      throw InvalidValue("\"\(text)\" is not one of \(allowed.joined(separator: ", "))")
    }
  }

  mutating func flag(_ name: String, closes: Bool = true) -> Bool? {
    choice(name, of: ["true", "false", "t", "f", "1", "0"], closes: closes).map { $0.first == "t" || $0 == "1" }
  }

  mutating func number(_ name: String, from least: Int) -> Int? {
    read(name, closes: false) { text in
      if let number = Int(text), number >= least { return number }
      throw InvalidValue("\"\(text)\" is not a whole number from \(least) up, without a unit")
    }
  }

  /// Names of methods or headers, with commas between.
  mutating func names(_ name: String) -> [String]? {
    read(name) { text in
      let items = Self.items(text)
      guard let bad = items.first(where: { $0 != "*" && !Self.isName($0) }) else { return items }
      throw InvalidValue("\"\(bad)\" is not the name of a method or a header")
    }
  }

  mutating func template(_ name: String) -> NginxTemplate? { read(name) { try NginxTemplate($0) } }

  static func items(_ text: String) -> [String] { text.split(separator: ",").map(\.trimmed).filter { !$0.isEmpty } }
  static func isName(_ text: some StringProtocol) -> Bool { text.allSatisfy { $0.isWord || $0 == "-" } }
}
