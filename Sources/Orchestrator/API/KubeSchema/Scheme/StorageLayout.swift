import KubeAPI

/// Where the resources of a scheme lie in the store: which one a key belongs to.
///
/// Several resources may share a place (both groups' Events do). A key is looked up by its first segments, so
/// finding its place takes the same time however many resources there are.
public struct StorageLayout: Sendable {
  /// What lies below a prefix.
  private struct Place: Sendable {
    var prefix: String
    /// The resources with selectable fields, each with the form in which it serves what is stored.
    var selecting: [ResourceDefinition] = []
    /// The names of their fields, one resource after the other.
    var names: [String] = []
    /// False for a kind that only a later version of Kubernetes has.
    var isServed: Bool = true
  }

  private var places: [String: Place] = [:]
  /// The most segments behind `/registry/` that a prefix has.
  private var depth = 1

  private static let root = "/registry/"

  public init() {}

  /// Places without anything selectable; each prefix begins with `/registry/` and ends in a slash.
  public init(prefixes: [String]) {
    for prefix in prefixes { places[prefix] = Place(prefix: prefix) }
    depth = prefixes.map(Self.segments).max() ?? 1
  }

  private static func segments(_ prefix: String) -> Int {
    prefix.utf8.dropFirst(root.utf8.count).count { $0 == UInt8(ascii: "/") }
  }

  mutating func add(_ resource: ResourceDefinition, isServed: Bool = true) {
    guard resource.isStored else { return }
    let prefix = resource.storageKeyPrefix()
    var place = places[prefix] ?? Place(prefix: prefix, isServed: false)
    place.isServed = place.isServed || isServed
    if !resource.selectableFields.isEmpty {
      place.selecting.removeAll { $0.kind == resource.kind }
      place.selecting.append(resource)
      place.names = place.selecting.flatMap { version in
        version.selectableFields.map { version.indexedName(of: $0.name) }
      }
    }
    places[prefix] = place
    depth = max(depth, Self.segments(prefix))
  }

  /// The prefixes of the resources that are served, in no order.
  public var prefixes: [String] { places.values.filter(\.isServed).map(\.prefix) }

  /// The prefix under which a key lies, the longest if there are several; nil for foreign keys.
  public func prefix(of key: String) -> String? { declaredPrefix(of: key) ?? Self.customPrefix(of: key) }

  /// Whether a key is of a resource that was added.
  public func isDeclared(_ key: String) -> Bool { declaredPrefix(of: key) != nil }

  private func declaredPrefix(of key: String) -> String? {
    var key = key
    return key.withUTF8 { key in
      var found: String?
      var slashes = 0
      for index in key.indices.dropFirst(Self.root.utf8.count) where key[index] == UInt8(ascii: "/") {
        let candidate = String(decoding: UnsafeBufferPointer(rebasing: key[...index]), as: UTF8.self)
        if let prefix = places[candidate]?.prefix { found = prefix }
        slashes += 1
        if slashes == depth { break }
      }
      return found
    }
  }

  /// Custom kinds lie in `GROUP/PLURAL/`, and groups have a dot: their objects are known as such even where their
  /// definition isn't, or not yet.
  private static func customPrefix(of key: String) -> String? {
    guard key.hasPrefix(root) else { return nil }
    let segments = key.dropFirst(root.count).split(separator: "/", maxSplits: 2)
    guard segments.count == 3, segments[0].contains(".") else { return nil }
    return "\(root)\(segments[0])/\(segments[1])/"
  }

  /// What field selectors may ask of an object stored below a prefix, over all resources that share it.
  ///
  /// - Parameter isConverted: the object comes from a conversion webhook, so it gets no defaults.
  public func fields(of value: Value, prefix: String, isConverted: Bool = false) -> FieldValues {
    guard let place = places[prefix], !place.names.isEmpty else { return [:] }
    var values: [String] = []
    values.reserveCapacity(place.names.count)
    for resource in place.selecting {
      let served = isConverted ? value : resource.read(value)
      for field in resource.selectableFields { values.append(field.value(in: served)) }
    }
    return FieldValues(names: place.names, values: values)
  }
}

extension ResourceDefinition {
  /// The name of a selectable field in `FieldValues`. The versions of a custom resource may have different values in
  /// fields of the same name: each has its own defaults, and a webhook may convert.
  public func indexedName(of field: String) -> String { structure == nil ? field : "\(kind.version)/\(field)" }
}

/// The values of an object's selectable fields. All objects of a resource share the names.
public struct FieldValues: Sendable {
  fileprivate let names: [String]
  fileprivate let values: [String]

  /// Nil for an empty field. Of several with one name the last counts. O(fields).
  public subscript(name: String) -> String? {
    names.indices.last { !values[$0].isEmpty && names[$0] == name }.map { values[$0] }
  }
}

extension FieldValues: ExpressibleByDictionaryLiteral {
  public init(dictionaryLiteral elements: (String, String)...) {
    self.init(names: elements.map(\.0), values: elements.map(\.1))
  }
}
