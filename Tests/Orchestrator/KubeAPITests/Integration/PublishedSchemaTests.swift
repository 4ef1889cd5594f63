import Foundation
import KubeAPI
import KubeDiscovery
import KubeKinds
import TestKit
import Testing

@testable import KubeSchema

/// The definitions that Kubernetes publishes; nil where they weren't fetched.
private func officialSchema(_ version: KubernetesVersion) -> Value? {
  let path = Peers.repository + "/.cache/peers/kubernetes-definitions-\(version).json"
  guard let data = FileManager.default.contents(atPath: path) else { return nil }
  return (try? Value(json: Array(data)))?["$defs"]
}

/// Our OpenAPI document beside the one that Kubernetes publishes for each version.
@Suite("The published schema", .needs("kubernetes-schemas"))
struct PublishedSchemaTests {
  /// Scalars, which the other document describes for validators.
  private static let scalars = [
    "Quantity", "IntOrString", "Time", "MicroTime", "Patch", "FieldsV1", "RawExtension",
  ]

  @Test(
    "Every type has Kubernetes' fields, of the same types, merged by the same keys",
    arguments: KubernetesVersion.allCases)
  func types(_ version: KubernetesVersion) throws {
    let ours = OpenAPIVersion2(.builtIn(at: version), patchKinds: [.json, .merge, .strategic, .apply])
      .document(version: version.gitVersion)["definitions"]
    let official = try #require(officialSchema(version))
    var differences: [String] = []
    for definition in ours.members {
      let name = String(definition.key.split(separator: ".").last ?? "")
      // Metrics are another server's.
      if Self.scalars.contains(name) || definition.key.hasPrefix("io.k8s.api.metrics.") { continue }
      let theirs = official[definition.key]
      guard !theirs.isNull else {
        differences.append("\(definition.key): unknown to Kubernetes")
        continue
      }
      compare(definition.value, theirs, definition.key, &differences)
    }
    #expect(ours.members.count > 290)
    // 1.37 turned this list into a map, and the table keeps a field's first form. Writes drop it in every version.
    let reshaped: String = "io.k8s.api.core.v1.PodStatus.nodeAllocatableResourceClaimStatuses: x-kubernetes-"
    #expect(differences.count { $0.hasPrefix(reshaped) } == (version < .v137 ? 0 : 4))
    differences.removeAll { $0.hasPrefix(reshaped) }
    #expect(differences.isEmpty, "\(differences.prefix(20).joined(separator: "\n"))")
  }

  private func compare(
    _ ours: Value, _ theirs: Value, _ path: String, _ differences: inout [String]
  ) {
    func expect(_ what: String, _ one: Value, _ other: Value) {
      if one != other { differences.append("\(path): \(what) \(one), not \(other)") }
    }
    let reference = theirs["$ref"].string.map { $0.split(separator: "/").last.map(String.init) ?? "" }
    if let reference, ["RawExtension", "FieldsV1", "JSONSchemaProps"].contains(reference.split(separator: ".").last) {
      // Anything at all, which is said in place.
    } else if let reference {
      expect("refers to", ours["$ref"], Value("#/definitions/" + reference))
    } else {
      expect("is of type", ours["type"], Self.typeName(theirs))
      expect("has format", ours["format"], theirs["format"])
    }
    for key in ["list-map-keys", "patch-merge-key", "patch-strategy", "list-type", "map-type"] {
      let key = "x-kubernetes-\(key)"
      // A list of which nothing is said is atomic, and says so here.
      if key.hasSuffix("list-type"), theirs[key].isNull, ours[key] == "atomic" { continue }
      // The other document says it of strings of bytes, and of an object, too.
      if key.hasSuffix("list-type"), theirs["items"].isNull { continue }
      if key.hasSuffix("map-type"), theirs[key] == "granular" { continue }
      expect(key, ours[key], theirs[key])
    }
    expect("requires", Self.sorted(ours["required"].strings), Self.sorted(theirs["required"].strings))
    expect(
      "has fields", Self.sorted(ours["properties"].members.map(\.key)),
      Self.sorted(theirs["properties"].members.map(\.key)))
    for property in theirs["properties"].members {
      compare(
        ours["properties"][property.key], property.value, "\(path).\(property.key)", &differences)
    }
    for key in ["items", "additionalProperties"] where !theirs[key].isNull {
      compare(ours[key], theirs[key], "\(path).\(key)", &differences)
    }
  }

  private static func sorted(_ texts: [String]) -> Value { Value(texts.sorted()) }

  /// The other document lets everything be null.
  private static func typeName(_ schema: Value) -> Value {
    guard case .array(let types) = schema["type"] else { return schema["type"] }
    return types.first { $0 != "null" } ?? .null
  }
}
