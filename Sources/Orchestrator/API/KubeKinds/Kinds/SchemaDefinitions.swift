import CEL
import KubeAPI
import KubeDiscovery
import KubeSchema
import Patterns

/// Looks through the schema of a custom kind for what objects couldn't be measured by: types that there aren't, fields
/// of which nothing is said, elements of lists that have no names.
///
/// Such a schema isn't structural, and its definition is refused. Source: Kubernetes, "Extend the Kubernetes API with
/// CustomResourceDefinitions", "Specifying a structural schema".
struct SchemaDefinitions {
  private enum Place {
    case root, item, field

    /// Why a type must be given there.
    var reason: String {
      switch self {
      case .root: "must not be empty at the root"
      case .item: "must not be empty for specified array items"
      case .field: "must not be empty for specified object fields"
      }
    }
  }

  private static let types = ["array", "boolean", "integer", "number", "object", "string"]
  private static let unsupported = [
    "$ref", "$schema", "additionalItems", "definitions", "dependencies", "id", "patternProperties",
  ]

  private var errors: FieldErrors = FieldErrors()

  /// What is wrong with a schema, in the order of the texts.
  static func problems(_ schema: Value, _ path: FieldPath) -> [FieldError] {
    var definitions = SchemaDefinitions()
    definitions.check(schema, .root, path)
    return definitions.errors.all.sorted { $0.description < $1.description }
  }

  private mutating func check(_ schema: Value, _ place: Place, _ path: FieldPath) {
    for name in Self.unsupported where !schema[name].isEmpty {
      errors.append(.forbidden(path.child(name), "\(name) is not supported"))
    }
    if schema["uniqueItems"] == true {
      errors.append(
        .forbidden(
          path.child("uniqueItems"),
          "uniqueItems cannot be set to true since the runtime complexity becomes quadratic"))
    }
    if schema["items"].array != nil {
      errors.append(.forbidden(path.child("items"), "items must be a schema object and not an array"))
      return
    }
    for member in schema.members where !member.value.isNull && StructuralSchema.isWellFormed(member) == false {
      errors.append(.mistyped(path.child(member.key), member.value, "must not be of type \(member.value.jsonTypeName)"))
    }
    // A reference stands for all else.
    if !schema["$ref"].isEmpty { return }
    checkType(schema, place, path)
    checkPattern(schema, path)
    if place == .root { checkRoot(schema, path) }
    if schema["x-kubernetes-embedded-resource"] == true { checkEmbedded(schema, path) }
    if place == .root || schema["x-kubernetes-embedded-resource"] == true {
      checkIdentity(schema["properties"], path.child("properties"), isRoot: place == .root)
    }
    for member in schema["properties"].members {
      check(member.value, .field, path.child("properties").key(member.key))
    }
    let additional = schema["additionalProperties"]
    if !additional.isNull, place == .root {
      errors.append(.forbidden(path.child("additionalProperties"), "must not be used at the root"))
    }
    if !additional.isNull, additional != true, !schema["properties"].isEmpty {
      errors.append(
        .forbidden(
          path.child("additionalProperties"),
          "additionalProperties and properties are mutual exclusive"))
    }
    if case .object = additional { check(additional, .field, path.child("additionalProperties")) }
    if !schema["items"].isNull { check(schema["items"], .item, path.child("items")) }
    checkMerging(schema, path)
    checkAlternatives(schema, path)
  }

  private mutating func checkPattern(_ schema: Value, _ path: FieldPath) {
    guard let source = schema["pattern"].string else { return }
    do throws(PatternError) { _ = try Pattern.cached(source) } catch {
      errors.append(
        .invalid(
          path.child("pattern"), .string(source),
          "must be a valid regular expression, but isn't: error parsing regexp: \(error.message)"))
    }
  }

  // MARK: Whole objects

  private mutating func checkRoot(_ schema: Value, _ path: FieldPath) {
    if schema["nullable"] == true {
      errors.append(.forbidden(path.child("nullable"), "nullable cannot be true at the root"))
    }
    for name in StructuralSchema.identity {
      forbidDefaults(schema["properties"][name], in: name, path.child("properties").key(name))
    }
  }

  private mutating func forbidDefaults(_ schema: Value, in field: String, _ path: FieldPath) {
    if !schema["default"].isNull {
      errors.append(.forbidden(path.child("default"), "must not be set in top-level \(field)"))
    }
    for member in schema["properties"].members {
      forbidDefaults(member.value, in: field, path.child("properties").key(member.key))
    }
  }

  private mutating func checkEmbedded(_ schema: Value, _ path: FieldPath) {
    let mark = "x-kubernetes-embedded-resource"
    if !schema["additionalProperties"].isNull {
      errors.append(.forbidden(path.child("additionalProperties"), "must not be used if \(mark) is set"))
    }
    if schema["properties"].isEmpty, schema["x-kubernetes-preserve-unknown-fields"] != true {
      errors.append(
        .required(
          path.child("properties"),
          "must not be empty if \(mark) is true without x-kubernetes-preserve-unknown-fields"))
    }
    if schema["x-kubernetes-int-or-string"] == true {
      errors.append(.invalid(path.child(mark), true, "must be false if x-kubernetes-int-or-string is true"))
    }
  }

  // MARK: Types

  private mutating func checkType(_ schema: Value, _ place: Place, _ path: FieldPath) {
    let type = schema["type"].string ?? ""
    let typePath = path.child("type")
    let isOpen = schema["x-kubernetes-preserve-unknown-fields"] == true
    let isIntOrString = schema["x-kubernetes-int-or-string"] == true
    if type == "null" {
      errors.append(.forbidden(typePath, "type cannot be set to null, use nullable as an alternative"))
    } else if !type.isEmpty, !Self.types.contains(type) {
      errors.append(.notSupported(typePath, .string(type), Self.types))
    } else if schema["x-kubernetes-embedded-resource"] == true, type != "object" {
      let why = "must be object if x-kubernetes-embedded-resource is true"
      errors.append(type.isEmpty ? .required(typePath, why) : .invalid(typePath, .string(type), why))
    } else if type.isEmpty, !isIntOrString, !isOpen {
      errors.append(.required(typePath, place.reason))
    } else if place == .root, !type.isEmpty, type != "object" {
      errors.append(.invalid(typePath, .string(type), "must be object at the root"))
    }
    if type == "array", schema["items"].isNull {
      errors.append(.required(path.child("items"), "must be specified"))
    }
    let openPath = path.child("x-kubernetes-preserve-unknown-fields")
    if schema["x-kubernetes-preserve-unknown-fields"] == false {
      errors.append(.invalid(openPath, false, "must be true or undefined"))
    } else if isOpen, isIntOrString {
      errors.append(.invalid(openPath, true, "must be false if x-kubernetes-int-or-string is true"))
    }
  }

  /// Kind and metadata are the same for all objects: a schema may say no more of them than what names are like.
  private mutating func checkIdentity(_ properties: Value, _ path: FieldPath, isRoot: Bool) {
    for (name, type) in [("kind", "string"), ("apiVersion", "string"), ("metadata", "object")] {
      guard let own = properties.find(name), own["type"].string != type else { continue }
      errors.append(
        .invalid(path.key(name).child("type"), .string(own["type"].string ?? ""), "must be \(type)"))
    }
    let metadata = properties["metadata"]
    let names = Set(metadata["properties"].members.map(\.key))
    let others = metadata.members.filter {
      !["type", "properties", "default"].contains($0.key) && !$0.value.isEmpty && $0.value != false
    }
    if isRoot, !others.isEmpty || !names.isSubset(of: ["name", "generateName"]) {
      errors.append(
        .forbidden(
          path.key("metadata"),
          "must not specify anything other than name and generateName, but metadata is implicitly specified"))
    }
  }

  // MARK: Lists and maps

  /// How server-side apply is to merge lists and maps.
  private mutating func checkMerging(_ schema: Value, _ path: FieldPath) {
    let type = schema["type"].string ?? ""
    for (name, wanted, supported) in [
      ("x-kubernetes-map-type", "object", ["atomic", "granular"]),
      ("x-kubernetes-list-type", "array", ["atomic", "map", "set"]),
    ] {
      guard let text = schema[name].string else { continue }
      if type != wanted {
        let why = "must be \(wanted) if \(name) is specified"
        let typePath = path.child("type")
        errors.append(type.isEmpty ? .required(typePath, why) : .invalid(typePath, .string(type), why))
      }
      if !supported.contains(text) {
        errors.append(.notSupported(path.child(name), .string(text), supported))
      }
    }
    let list = schema["x-kubernetes-list-type"]
    let keys = schema["x-kubernetes-list-map-keys"]
    if !keys.isEmpty, list != "map" {
      let why = "must be map if x-kubernetes-list-map-keys is non-empty"
      let listPath = path.child("x-kubernetes-list-type")
      errors.append(list.isNull ? .required(listPath, why) : .invalid(listPath, list, why))
    }
    let (items, itemsPath) = (schema["items"], path.child("items"))
    if list == "map" { checkKeys(keys, of: items, path) }
    if list == "map" || list == "set", items["nullable"] == true {
      errors.append(
        .forbidden(itemsPath.child("nullable"), "cannot be nullable when x-kubernetes-list-type is \(list.goText)"))
    }
    guard list == "set" else { return }
    // An element of a set is its own key. Lists are atomic unless they say otherwise, maps aren't.
    let name = items["type"] == "object" ? "x-kubernetes-map-type" : "x-kubernetes-list-type"
    if items[name] != "atomic", items["type"] == "object" || !items[name].isNull {
      errors.append(
        .invalid(
          itemsPath.child(name), items[name], "must be atomic as item of a list with x-kubernetes-list-type=set"))
    }
  }

  /// Elements are known by their keys, so each has them all.
  private mutating func checkKeys(_ keys: Value, of items: Value, _ path: FieldPath) {
    let keysPath = path.child("x-kubernetes-list-map-keys")
    if keys.isEmpty {
      errors.append(.required(keysPath, "must not be empty if x-kubernetes-list-type is map"))
    }
    if Set(keys.strings).count < keys.strings.count {
      errors.append(.invalid(keysPath, keys, "must not contain duplicate entries"))
    }
    if items.isNull { return }
    let itemsPath = path.child("items")
    guard items["type"] == "object" else {
      errors.append(
        .invalid(
          itemsPath.child("type"), .string(items["type"].string ?? ""),
          "must be object if parent array's x-kubernetes-list-type is map"))
      return
    }
    let required = items["required"].strings
    for key in keys.strings {
      guard let property = items["properties"].find(key) else {
        errors.append(.invalid(keysPath, keys, "entries must all be names of item properties"))
        continue
      }
      let keyPath = itemsPath.child("properties").key(key)
      if ["array", "object"].contains(property["type"].string) {
        errors.append(
          .invalid(
            keyPath.child("type"), property["type"],
            "must be a scalar type if parent array's x-kubernetes-list-type is map"))
      }
      if !required.contains(key), property["default"].isNull {
        errors.append(
          .required(
            keyPath.child("default"),
            "this property is in x-kubernetes-list-map-keys, so it must have a default or be a required property"))
      }
      if property["nullable"] == true {
        errors.append(
          .forbidden(
            keyPath.child("nullable"),
            "this property is in x-kubernetes-list-map-keys, so it cannot be nullable"))
      }
    }
  }

  // MARK: Alternatives

  /// The one thing that alternatives may say of types: that there are these two.
  private static let integerOrString: Value = [["type": "integer"], ["type": "string"]]
  private static let forbiddenInAlternatives = [
    ("type", "must be empty"), ("additionalProperties", "must be undefined"), ("default", "must be undefined"),
    ("title", "must be empty"), ("description", "must be empty"), ("nullable", "must be false"),
    ("x-kubernetes-preserve-unknown-fields", "must be false"), ("x-kubernetes-embedded-resource", "must be false"),
    ("x-kubernetes-int-or-string", "must be false"), ("x-kubernetes-list-map-keys", "must be empty"),
    ("x-kubernetes-list-type", "must be undefined"), ("x-kubernetes-map-type", "must be undefined"),
  ]

  private mutating func checkAlternatives(_ schema: Value, _ path: FieldPath) {
    for key in ["allOf", "anyOf", "oneOf"] where key != "anyOf" || schema[key] != Self.integerOrString {
      for (index, part) in schema[key].elements.enumerated() {
        checkAlternative(part, path.child(key).index(index))
      }
    }
    if !schema["not"].isNull { checkAlternative(schema["not"], path.child("not")) }
  }

  /// What only judges values must not say what there is.
  private mutating func checkAlternative(_ schema: Value, _ path: FieldPath) {
    for (name, rule) in Self.forbiddenInAlternatives where !schema[name].isEmpty && schema[name] != false {
      errors.append(.forbidden(path.child(name), "\(rule) to be structural"))
    }
    checkPattern(schema, path)
    for member in schema["properties"].members {
      checkAlternative(member.value, path.child("properties").key(member.key))
    }
    if !schema["items"].isNull { checkAlternative(schema["items"], path.child("items")) }
    checkAlternatives(schema, path)
  }
}
