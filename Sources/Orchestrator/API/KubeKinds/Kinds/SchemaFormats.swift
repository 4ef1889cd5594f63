import KubeAPI

/// Finds the values of `format` in a definition's schemas that validation ignores. They are often typos.
package enum SchemaFormats {
  /// Kubernetes compares these names without their dashes.
  private static let ofStrings: Set<Substring> = Set(
    """
    bsonobjectid byte cidr creditcard date datetime duration email hexcolor hostname ipv4 ipv6 isbn isbn10 isbn13 \
    k8slongname k8sshortname mac password rgbcolor ssn uri uuid uuid3 uuid4 uuid5
    """.split(separator: " "))

  /// One warning for each unknown format that the old definition didn't have.
  package static func warnings(about definition: Value, from old: Value) -> [String] {
    let formats: Set<String> = unknown(in: definition)
    if formats.isEmpty { return [] }
    return formats.subtracting(unknown(in: old)).sorted().map { "unrecognized format \(quoted($0))" }
  }

  private static func unknown(in definition: Value) -> Set<String> {
    var found: Set<String> = []
    for version in definition["spec"]["versions"].elements { collect(version["schema"]["openAPIV3Schema"], &found) }
    return found
  }

  private static func collect(_ schema: Value, _ found: inout Set<String>) {
    guard schema.object != nil else { return }
    if let format: String = schema["format"].string, !format.isEmpty, !isKnown(format, for: schema["type"].string) {
      found.insert(format)
    }
    for member in schema["properties"].members { collect(member.value, &found) }
    for name in ["items", "additionalProperties", "not"] { collect(schema[name], &found) }
    for name in ["allOf", "anyOf", "oneOf"] {
      for part in schema[name].elements { collect(part, &found) }
    }
  }

  private static func isKnown(_ format: String, for type: String?) -> Bool {
    switch type ?? "" {
    case "", "string": return ofStrings.contains(Substring(format.split(separator: "-").joined()))
    case "integer": return format == "int32" || format == "int64"
    case "number": return format == "float" || format == "double"
    default: return false
    }
  }
}
