/// A CustomResourceDefinition.
public struct CustomResourceDefinitionView: ObjectView {
  public let object: Value
  public init(_ object: Value) { self.object = object }

  public var group: String { object["spec"]["group"].string ?? "" }
  public var kind: String { object["spec"]["names"]["kind"].string ?? "" }
  /// The accepted names, or the requested ones until any are accepted. A requested name may already be in use.
  public var names: Value {
    let accepted = object["status"]["acceptedNames"]
    return accepted.isEmpty ? object["spec"]["names"] : accepted
  }
  public var listKind: String { names["listKind"].string ?? "\(kind)List" }
  /// Whether the kind is served.
  public var isEstablished: Bool { condition("Established")?["status"] == "True" }
  public var plural: String { object["spec"]["names"]["plural"].string ?? "" }
  public var isNamespaced: Bool { object["spec"]["scope"] == "Namespaced" }
  public var versions: [Value] { object["spec"]["versions"].elements }
  /// The version in which objects are stored.
  public var storageVersion: String {
    versions.first { $0["storage"] == true }?["name"].string ?? ""
  }
  package var isServed: Bool { versions.contains { $0["served"] == true } }
  /// The version in which to request objects: the storage version if it is served, else the first served version.
  public var servedVersion: String {
    let served = versions.filter { $0["served"] == true }.compactMap { $0["name"].string }
    return served.contains(storageVersion) ? storageVersion : served.first ?? storageVersion
  }
  /// Where objects lie below `/registry/`.
  public var storagePrefix: String { "\(group)/\(plural)" }
}
