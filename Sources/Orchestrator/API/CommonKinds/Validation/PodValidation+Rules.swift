import KubeAPI
import Primitives

/// Small rules that the fields of all kinds share.
extension PodValidation {
  /// Checks that a value is in `list`, which the error prints in the given order. With `isRequired`, an empty value is
  /// reported as missing.
  package mutating func supported(
    _ value: Value, _ list: [String], _ path: FieldPath, isRequired: Bool = false
  ) {
    if value.isEmpty, isRequired {
      errors.append(.required(path))
    } else if !list.contains(value.string ?? "") {
      errors.append(.notSupported(path, value.asText, list, keepsOrder: true))
    }
  }

  /// A name that follows a rule, unless it is missing or empty.
  package mutating func named(_ value: Value, _ path: FieldPath, rule: (String) -> [String]) {
    if !value.isEmpty { check(value, path, rule: rule) }
  }

  /// A name that may be missing, but not empty.
  package mutating func optional(_ value: Value, _ path: FieldPath, rule: (String) -> [String]) {
    if !value.isNull { check(value, path, rule: rule) }
  }

  /// A name that must be there.
  package mutating func required(_ value: Value, _ path: FieldPath, _ detail: String = "", rule: (String) -> [String]) {
    if value.isEmpty { errors.append(.required(path, detail)) } else { check(value, path, rule: rule) }
  }

  /// Checks a name against a rule. A missing name is checked as the empty string.
  package mutating func check(_ value: Value, _ path: FieldPath, rule: (String) -> [String]) {
    for problem in rule(value.string ?? "") { errors.append(.invalid(path, value.asText, problem)) }
  }

  /// Fields of an object that must not be empty.
  package mutating func require(_ fields: [String], of object: Value, _ path: FieldPath) {
    for field in fields where object[field].isEmpty { errors.append(.required(path.child(field))) }
  }

  /// The elements of a list with their paths. If the list is too long, records an error and returns no elements.
  ///
  /// - Parameter key: the field that no two elements may share.
  package mutating func items(
    _ list: Value, _ path: FieldPath, limit: Int = .max, key: String? = nil
  ) -> [(item: Value, path: FieldPath)] {
    let elements = list.elements
    guard elements.count <= limit else {
      errors.append(.tooMany(path, count: elements.count, limit: limit))
      return []
    }
    var seen: Set<String> = []
    return elements.enumerated().map { index, item in
      if let key, !seen.insert(item[key].string ?? "").inserted {
        errors.append(.duplicate(path.index(index).child(key), item[key].asText))
      }
      return (item, path.index(index))
    }
  }

  /// Checks that a list of strings has no duplicates.
  mutating func distinct(_ list: Value, _ path: FieldPath) {
    var seen: Set<String> = []
    for (index, text) in list.strings.enumerated() where !seen.insert(text).inserted {
      errors.append(.duplicate(path.index(index), .string(text)))
    }
  }

  mutating func limit(_ text: Value, toBytes limit: Int, _ path: FieldPath) {
    if text.string?.utf8.count ?? 0 > limit { errors.append(.tooLong(path, limit: limit)) }
  }

  mutating func inRange(_ value: Value, _ range: ClosedRange<Int64>, _ path: FieldPath) {
    guard let number = value.integer, !range.contains(number) else { return }
    errors.append(.invalid(path, value, "must be between \(range.lowerBound) and \(range.upperBound), inclusive"))
  }

  mutating func identifier(_ value: Value, _ path: FieldPath) { inRange(value, 0...Int64(Int32.max), path) }

  package mutating func port(_ value: Value, _ path: FieldPath) {
    inRange(.integer(value.integer ?? 0), 1...65535, path)
  }

  /// Checks that no quantity of a resource list is negative.
  mutating func notNegative(amounts: Value, _ path: (String) -> FieldPath) {
    for member in amounts.members where member.value.quantity?.isNegative == true {
      errors.append(.invalid(path(member.key), member.value, "must be greater than or equal to 0"))
    }
  }

  mutating func notNegative(_ value: Value, _ path: FieldPath) {
    if let number = value.integer, number < 0 {
      errors.append(.invalid(path, value, "must be greater than or equal to 0"))
    }
  }
}

/// Rules for `PodValidation.check` and its like.
package enum TextRule {
  package static func subdomain(_ name: String) -> [String] { Names.subdomainProblems(name) }
  static func label(_ name: String) -> [String] { Names.labelProblems(name) }

  /// Whether a name has at least two DNS labels. A dot may follow the last one.
  static func isDomainName(_ text: String) -> Bool {
    let name: String = text.hasSuffix(".") ? String(text.dropLast()) : text
    let labels: [Substring] = name.split(separator: ".")
    return subdomain(name).isEmpty && labels.count > 1 && labels.allSatisfy { label(String($0)).isEmpty }
  }

  static func address(_ text: String) -> [String] {
    IPAddress.isValid(text) ? [] : ["must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)"]
  }

  /// Validates an IP address that clients will be directed to.
  static func targetAddress(_ text: String) -> [String] {
    IPAddress.isValid(text) ? IPAddress.targetProblems(text) : address(text)
  }

  static func addressBlock(_ text: String) -> [String] {
    CIDR(text) != nil ? [] : ["must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)"]
  }

  static func noBacksteps(_ path: String) -> [String] {
    path.utf8.split(separator: UInt8(ascii: "/")).contains { $0.elementsEqual("..".utf8) }
      ? ["must not contain '..'"] : []
  }

  /// A path that stays below the directory that it starts from.
  static func descendingPath(_ path: String) -> [String] {
    (path.isAbsolutePath ? ["must be a relative path"] : []) + noBacksteps(path)
  }
}

extension Value {
  /// A text field as errors show it: Go has the empty text where it is missing.
  var asText: Value { isNull ? "" : self }
  /// Whether Go would hold its zero value for this field.
  var isUnset: Bool { isEmpty || isZero }
}

extension String {
  package var trimmedOfSpace: String {
    let isSpace = { (c: Character) in c == " " || c == "\n" || c == "\t" || c == "\r" }
    var rest = self[...].drop(while: isSpace)
    while let last = rest.last, isSpace(last) { rest.removeLast() }
    return String(rest)
  }
}
