import KubeAPI

/// Documents of several servers as one.
extension OpenAPIVersion2 {
  /// What a document says of the paths below one, with all definitions.
  public static func part(of document: Value, below root: String) -> Value {
    var paths = Value.Object()
    for path in document["paths"].members where path.key.hasPrefix(root) || path.key + "/" == root {
      paths.set(path.key, to: path.value)
    }
    return ["paths": .object(paths), "definitions": document["definitions"]]
  }

  /// Adds another server's paths and definitions. What is there stays: servers share the definitions of Kubernetes'
  /// common types.
  public static func merge(_ other: Value, into document: inout Value) {
    for part in ["paths", "definitions"] {
      for member in other[part].members where !document[part].has(member.key) {
        document[part].set(member.key, to: member.value)
      }
    }
  }
}
