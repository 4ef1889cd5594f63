import CEL
import KubeAPI

// Maximum sizes of values, for estimating the cost of rules. If the schema sets no bound, the request size limit
// applies.
// Source: Kubernetes, "Extend the Kubernetes API with CustomResourceDefinitions", "Resource use by validation
// functions".

extension StructuralSchema {
  /// The largest request, minus one pair of quotes or brackets.
  private static let contentBytes: Int = Value.Limits.requestBytes - 2
  /// The lengths of JSON strings in the formats that rules see as other types.
  private static let formatBytes: [String: ClosedRange<Int>] = [
    "duration": 3...32, "date": 12...12, "date-time": 21...32,
  ]

  /// `maxItems` of a list or `maxProperties` of a map; nil where the schema has none.
  package var maxElements: Int? { source[form == .array ? "maxItems" : "maxProperties"].int.map { max($0, 0) } }

  /// The greatest size of the value at a path below this schema; nil where the schema has no such value.
  ///
  /// - Parameters:
  ///   - isObject: this is a whole object, with a name of its own.
  ///   - nameBytes: the bound of such an object's `metadata.name` and `metadata.generateName`.
  package func maxSize(at path: ArraySlice<SizePathStep>, isObject: Bool, nameBytes: Int = .max) -> Int? {
    guard let step = path.first else { return maxSize }
    let next: StructuralSchema?
    switch step {
    // A schema can't bound keys, and Kubernetes counts them as empty.
    case .key: return additional == nil ? nil : 0
    case .element: next = items ?? additional
    case .field(let name):
      // A `maxLength` of `metadata.name` counts.
      let field = FieldEscape.unescape(name)
      next = visible(field, isObject: isObject)
      if isObject, field == "metadata" {
        let sizes: [Int] = [property(field), next].compactMap { $0?.maxSize(at: path.dropFirst(), isObject: false) }
        return sizes.first.map { min($0, nameBytes) }
      }
      if isObject, let size = property(field)?.maxSize(at: path.dropFirst(), isObject: false, nameBytes: nameBytes) {
        return size
      }
    }
    return next.flatMap { $0.maxSize(at: path.dropFirst(), isObject: $0.isEmbedded, nameBytes: nameBytes) }
  }

  /// Bytes of a string, or elements of a list or map. Numbers and objects count as empty.
  private var maxSize: Int {
    if let items { return maxElements ?? Self.contentBytes / (items.minBytes + 1) }
    if let additional { return maxElements ?? Self.contentBytes / (additional.minBytes + 6) }
    guard form == .string || form == .intOrString else { return 0 }
    let format = source["format"].string ?? ""
    if let bytes = Self.formatBytes[format] { return bytes.upperBound }
    // `maxLength` counts characters, which have up to four bytes.
    if let length = source["maxLength"].int { return min(max(length, 0), .max / 4) * (format == "byte" ? 1 : 4) }
    return source["enum"].strings.map(\.utf8.count).max() ?? Self.contentBytes
  }

  /// The length of the shortest JSON that is valid here.
  package var minBytes: Int {
    switch form {
    case .integer, .number, .intOrString: return 1
    case .boolean: return 4
    case .string: return Self.formatBytes[source["format"].string ?? ""]?.lowerBound ?? 2
    case .array, .any: return 2
    case .object:
      return Set(source["required"].strings).reduce(2) { bytes, name in
        guard let field = property(name), field.preset.isNull, field.form != .any else { return bytes }
        return bytes + name.utf8.count + 4 + field.minBytes
      }
    }
  }
}
