import CEL
import KubeAPI
import KubeCEL
import Patterns

extension StructuralSchema {
  /// What is wrong with a value, in the words that Kubernetes has for it.
  ///
  /// - Parameter old: what it was before, where that can be told: what doesn't change stays, whatever the schema has
  ///   come to say.
  func validate(_ value: Value, _ path: FieldPath, from old: Value? = nil) -> [FieldError] {
    if old == value { return [] }
    guard value.isNull ? isNullable || form == .any : hasForm(value) else {
      return [mistyped(value, path)] + validateChoice(value, path)
    }
    if value.isNull { return validateChoice(value, path) }
    var errors = FieldErrors(validateAlternatives(value, path) + validateScalar(value, path))
    errors += validateChoice(value, path)
    switch value {
    case .object(let object):
      errors += validateCount(object.members.count, path, "Properties", "properties")
      for member in object.members where !errors.isFull {
        let own = path.child(member.key)
        if let schema = property(member.key) ?? additional {
          errors += schema.validate(member.value, own, from: old?.find(member.key))
        } else if forbidsUnknown {
          errors.append(.invalid(path, .string(member.key), "\(own) in body is a forbidden property"))
        }
      }
      for name in source["required"].strings where object.find(name) == nil {
        errors.append(.required(path.child(name)))
      }
      if isEmbedded { errors += Self.validateIdentity(of: value, path) }
    case .array(let elements):
      let before = old.map { self.elements(of: $0) } ?? [:]
      for (index, element) in elements.enumerated() where !errors.isFull {
        let old = identity(of: element).flatMap { before[$0] }
        errors += items?.validate(element, path.index(index), from: old) ?? []
      }
      errors += validateCount(elements.count, path, "Items", "items")
      errors += duplicates(in: elements, path)
    default: break
    }
    if errors.count > 0, let old, isUnchanged(value, from: old) { return [] }
    return errors.all
  }

  private func hasForm(_ value: Value) -> Bool {
    switch (form, value) {
    case (.any, _), (.object, .object), (.array, .array), (.string, .string), (.boolean, .bool),
      (.integer, .integer), (.number, .integer), (.number, .double), (.intOrString, .string),
      (.intOrString, .integer):
      true
    case (.integer, .double(let number)), (.intOrString, .double(let number)): Self.integer(number) != nil
    default: false
    }
  }

  private func mistyped(_ value: Value, _ path: FieldPath) -> FieldError {
    let name = Self.name(of: value)
    let wanted = form == .intOrString ? "integer,string" : form.rawValue
    return .mistyped(
      path, .string(name), "\(path) in body must be of type \(wanted): \(quoted(name))")
  }

  private static func name(of value: Value) -> String {
    switch value {
    case .object: "object"
    case .array: "array"
    case .string: "string"
    case .integer: "integer"
    case .double: "number"
    case .bool: "boolean"
    case .null: "null"
    }
  }

  // MARK: Objects in objects

  /// Says of an object in an object whether it tells what it is, and has metadata such as objects may have.
  private static func validateIdentity(of object: Value, _ path: FieldPath) -> [FieldError] {
    var errors = FieldErrors()
    for name in ["apiVersion", "kind"] {
      let (value, own) = (object[name], path.child(name))
      if !object.has(name) {
        errors.append(.required(own))
      } else if value.string == nil {
        errors.append(.invalid(own, value, "must be a string"))
      } else if value == "" {
        errors.append(.invalid(own, value, "must not be empty"))
      }
    }
    if let version = object["apiVersion"].string, version.count(where: { $0 == "/" }) > 1 {
      errors.append(.invalid(path.child("apiVersion"), .string(version), "unexpected GroupVersion string: \(version)"))
    }
    if let kind = object["kind"].string, !kind.isEmpty {
      errors += Names.kindProblems(kind).map { .invalid(path.child("kind"), .string(kind), $0) }
    }
    let (metadata, own) = (object["metadata"], path.child("metadata"))
    do {
      _ = try SchemaCatalog.kubernetes.schema(named: "meta.v1.ObjectMeta")?.decode(metadata.isNull ? [:] : metadata)
    } catch {
      return errors.all + [.invalid(own, metadata, error.message)]
    }
    func check(_ field: String, _ problems: (String) -> [String]) {
      for text in metadata[field].array ?? [metadata[field]] where !text.isEmpty {
        errors += problems(text.string ?? "").map { .invalid(own.child(field), text, $0) }
      }
    }
    check("generateName") { Names.pathSegmentProblems($0 + "x") }
    check("name") { Names.pathSegmentProblems($0) }
    check("namespace") { Names.labelProblems($0) }
    check("finalizers") { Names.qualifiedNameProblems($0) }
    return errors.all + MetadataValidation.validateLabels(metadata["labels"], own.child("labels"))
      + MetadataValidation.validateAnnotations(metadata["annotations"], own.child("annotations"))
  }

  // MARK: Single values

  private func validateChoice(_ value: Value, _ path: FieldPath) -> [FieldError] {
    let choices = source["enum"].elements
    if choices.isEmpty || choices.contains(where: { $0 == value || Self.order($0, value) == 0 }) { return [] }
    return [.notSupported(path, value, choices.map { $0.string ?? $0.jsonString }, keepsOrder: true)]
  }

  /// -1, 0 or 1, exactly for integers of any size; nil for what are no numbers.
  private static func order(_ a: Value, _ b: Value) -> Int? {
    if let a = a.integer, let b = b.integer { return a < b ? -1 : a == b ? 0 : 1 }
    guard let a = a.double, let b = b.double else { return nil }
    return a < b ? -1 : a == b ? 0 : 1
  }

  private func validateScalar(_ value: Value, _ path: FieldPath) -> [FieldError] {
    var errors: [FieldError] = []
    func refuse(_ what: String) { errors.append(.invalid(path, value, "\(path) in body \(what)")) }
    if let text = value.string {
      if let most = source["maxLength"].int, text.unicodeScalars.count > most {
        errors.append(.tooLong(path, limit: most))
      } else if let least = source["minLength"].int, text.unicodeScalars.count < least {
        refuse("should be at least \(least) chars long")
      } else if let source = source["pattern"].string, (try? Pattern.cached(source))?.isMatch(in: text) == false {
        refuse("should match '\(source)'")
      }
      if let format = source["format"].string, !StringFormat.isMet(format, by: text) {
        errors.append(.mistyped(path, value, "\(path) in body must be of type \(format): \(quoted(text))"))
      }
    }
    guard value.double != nil else { return errors }
    if !Self.isMultiple(value, of: source["multipleOf"]) {
      refuse("should be a multiple of \(source["multipleOf"].jsonString)")
    }
    for (bound, flag, beyond, word) in [
      ("minimum", "exclusiveMinimum", -1, "greater"), ("maximum", "exclusiveMaximum", 1, "less"),
    ] {
      guard let order = Self.order(value, source[bound]) else { continue }
      let isOpen = source[flag] == true
      if order == beyond || isOpen && order == 0 {
        refuse("should be \(word) than \(isOpen ? "" : "or equal to ")\(source[bound].jsonString)")
      }
    }
    return errors
  }

  private static func isMultiple(_ value: Value, of unit: Value) -> Bool {
    guard let number = value.double, let step = unit.double, step > 0 else { return true }
    if let number = value.integer, let step = unit.integer { return number.isMultiple(of: step) }
    // 0.3 is a multiple of 0.1, though not in binary.
    let times = number / step
    return (times - times.rounded()).magnitude <= times.magnitude * 1e-9
  }

  // MARK: Several

  private func validateCount(
    _ count: Int, _ path: FieldPath, _ suffix: String, _ word: String
  ) -> [FieldError] {
    var errors: [FieldError] = []
    if let least = source["min" + suffix].int, count < least {
      errors.append(
        .invalid(path, Value(count), "\(path) in body should have at least \(least) \(word)"))
    }
    if let most = source["max" + suffix].int, count > most {
      errors.append(.tooMany(path, count: count, limit: most))
    }
    return errors
  }

  /// Elements that are the same where the list is a set, or have the same keys where it is a map.
  private func duplicates(in elements: [Value], _ path: FieldPath) -> [FieldError] {
    let keys = source["x-kubernetes-list-map-keys"].strings
    let isMap = source["x-kubernetes-list-type"] == "map" && !keys.isEmpty
    guard isMap || source["x-kubernetes-list-type"] == "set" || source["uniqueItems"] == true else {
      return []
    }
    var counts: [String: Int] = [:]
    return elements.enumerated().mapErrors { index, element in
      if isMap, element.object == nil { return nil }
      let identity: Value =
        isMap ? .object(Value.Object(keys.compactMap { key in element.find(key).map { (key, $0) } })) : element
      let sorted = identity.withSortedKeys
      let text = sorted.jsonString
      counts[text, default: 0] += 1
      return counts[text] == 2 ? .duplicate(path.index(index), sorted) : nil
    }
  }

  /// `allOf`, `anyOf`, `oneOf` and `not`. Where no alternative fits, the errors of the nearest one are told, too.
  private func validateAlternatives(_ value: Value, _ path: FieldPath) -> [FieldError] {
    var errors = FieldErrors()
    func refuse(_ what: String) { errors.append(.invalid(.missing, "", "\(quoted(path.description)) must \(what)")) }
    /// How many alternatives fit, and the errors of the one that has the fewest.
    func results(_ schemas: [StructuralSchema]) -> (fitting: Int, nearest: [FieldError]?) {
      schemas.reduce(into: (fitting: 0, nearest: nil)) { result, schema in
        let own = schema.validate(value, path)
        if own.isEmpty { result.fitting += 1 }
        if own.count < result.nearest?.count ?? .max { result.nearest = own }
      }
    }
    if let nearest = results(anyOf).nearest, !nearest.isEmpty {
      refuse("validate at least one schema (anyOf)")
      errors += nearest
    }
    if case (let fitting, let nearest?) = results(oneOf), fitting != 1 {
      let found = fitting == 0 ? "none valid" : "\(fitting) valid alternatives"
      refuse("validate one and only one schema (oneOf). Found \(found)")
      errors += nearest
    }
    var failed = 0
    for schema in allOf {
      let own = schema.validate(value, path)
      if !own.isEmpty { failed += 1 }
      errors += own
    }
    if failed > 0 { refuse("validate all the schemas (allOf)" + (failed < allOf.count ? "" : ". None validated")) }
    if not?.validate(value, path).isEmpty == true { refuse("not validate the schema (not)") }
    return errors.all
  }
}

extension Value {
  /// Equal values then have the same JSON.
  fileprivate var withSortedKeys: Value {
    switch self {
    case .array(let elements): .array(elements.map(\.withSortedKeys))
    case .object(let object):
      .object(Object(object.members.sorted { $0.key < $1.key }.map { ($0.key, $0.value.withSortedKeys) }))
    default: self
    }
  }
}

// MARK: Elements after a change

extension StructuralSchema {
  /// What makes an element of a list the same one after a change; nil where nothing does.
  func identity(of element: Value) -> String? {
    guard source["x-kubernetes-list-type"] == "map" else { return nil }
    return source["x-kubernetes-list-map-keys"].strings.map { element[$0].jsonString }
      .joined(separator: ",")
  }

  /// Whether two values are equal, apart from the order within lists that are maps.
  func isUnchanged(_ value: Value, from old: Value) -> Bool {
    switch (value, old) {
    case (.object(let object), .object(let before)) where object.members.count == before.members.count:
      return object.members.allSatisfy { member in
        guard let former: Value = old.find(member.key) else { return false }
        return (property(member.key) ?? additional)?.isUnchanged(member.value, from: former) ?? (member.value == former)
      }
    case (.array(let list), .array(let before)) where list.count == before.count:
      let (now, former): ([String: Value], [String: Value]) = (elements(of: value), elements(of: old))
      guard let items, now.count == list.count else { return value == old }
      return now.allSatisfy { key, element in former[key].map { items.isUnchanged(element, from: $0) } == true }
    default: return value == old
    }
  }

  /// The elements of a list that have an identity, by that.
  func elements(of list: Value) -> [String: Value] {
    var found: [String: Value] = [:]
    for element in list.elements {
      if let identity = identity(of: element) { found[identity] = element }
    }
    return found
  }
}
