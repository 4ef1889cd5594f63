import KubeSchema

/// What an object's key in the store says about the object.
struct ObjectKeyName {
  private static let builtIn: [Substring: String] = Dictionary(
    ObjectQuery.builtIn.withDistinctStorage.map { ($0.storagePrefix[...], $0.plural) }
  ) { first, _ in first }

  /// The plural, and for a custom resource its group after a dot.
  let resource: String
  let isCustom: Bool
  /// Empty for an object without one.
  let namespace: String
  let name: String

  /// Nil for the API server's own records.
  init?(_ key: String) {
    let parts: [Substring] = key.dropFirst(PastState.root.count).split(separator: "/")
    guard key.hasPrefix(PastState.root), parts.count >= 2 else { return nil }
    let rest: ArraySlice<Substring>
    if let plural = Self.builtIn["\(parts[0])/\(parts[1])"] {
      (resource, isCustom, rest) = (plural, false, parts[2...])
    } else if let plural = Self.builtIn[parts[0]] {
      (resource, isCustom, rest) = (plural, false, parts[1...])
    } else {
      guard parts[0].contains(".") else { return nil }
      (resource, isCustom, rest) = ("\(parts[1]).\(parts[0])", true, parts[2...])
    }
    guard let last = rest.last else { return nil }
    (namespace, name) = (rest.count > 1 ? String(rest[rest.startIndex]) : "", String(last))
  }

  /// Whether objects of this resource describe a moment, and not what anybody asked for.
  var isPassing: Bool { ["events", "leases"].contains(resource) }

  /// Whether such an object may hold data that its owner can't make again, or may own one that does.
  var mayHoldData: Bool { isCustom || ["secrets", "persistentvolumeclaims", "statefulsets"].contains(resource) }

  /// As in `configmaps shop/settings`.
  var title: String { "\(resource) \(namespace.isEmpty ? "" : namespace + "/")\(name)" }
}
