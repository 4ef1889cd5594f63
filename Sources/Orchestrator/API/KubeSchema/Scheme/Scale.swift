import KubeAPI

/// The `scale` subresource: how many replicas an object has and is to have, apart from everything else.
///
/// Built-in kinds have them all in the same places; the definition of a custom kind says where its objects do.
public struct Scale: Sendable {
  public static let kind = GroupVersionKind(group: "autoscaling", version: "v1", kind: "Scale")

  /// Where the wanted replicas are, and those that there are.
  private var wanted = ["spec", "replicas"]
  private var present = ["status", "replicas"]
  /// Where the text of the pods' selector is; nil where it is made of `spec.selector`.
  private var selector: [String]?

  /// Of a built-in kind.
  public init() {}

  /// - Parameter paths: `subresources.scale` of a custom kind's version.
  public init(_ paths: Value) {
    func steps(_ name: String) -> [String] {
      (paths[name].string ?? "").split(separator: ".").map(String.init)
    }
    wanted = steps("specReplicasPath")
    present = steps("statusReplicasPath")
    selector = steps("labelSelectorPath")
  }

  /// The Scale of an object.
  public func view(of object: Value) -> Value {
    var metadata: Value = [:]
    for key in ["name", "namespace", "uid", "resourceVersion", "creationTimestamp"] {
      metadata[key] = object["metadata"][key]
    }
    // A custom kind's schema may allow more than a Scale can tell.
    func count(_ path: [String]) -> Value {
      .integer(Int64(Int32(clamping: object.find(path: path)?.integer ?? 0)))
    }
    var scale: Value = [
      "kind": Value(Self.kind.kind), "apiVersion": Value(Self.kind.apiVersion), "metadata": metadata,
      "spec": ["replicas": count(wanted)], "status": ["replicas": count(present)],
    ]
    if let selector {
      scale["status"]["selector"] = object.find(path: selector)?.string.map { Value($0) } ?? .null
    } else if !object["spec"]["selector"].isNull {
      scale["status"]["selector"] = Value(LabelSelector.ofWorkload(object).description)
    }
    return scale
  }

  /// Sets how many replicas an object is to have.
  public func set(_ replicas: Int64, in object: inout Value) {
    Self.set(.integer(replicas), at: wanted[...], in: &object)
  }

  private static func set(_ value: Value, at path: ArraySlice<String>, in object: inout Value) {
    guard let name = path.first else {
      object = value
      return
    }
    set(value, at: path.dropFirst(), in: &object[name])
  }
}
