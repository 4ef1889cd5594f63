import KubeAPI
import KubeKinds
import KubeSchema
import Testing

@testable import RequestHandlers

@Suite("Structured merge")
struct StructuredMergeTests {
  private let pods = Scheme.builtIn.resource(GroupVersion(group: "", version: "v1"), "pods")!
  private let pod: Value = ["spec": ["containers": [["name": "a", "image": "a", "args": ["x"]]]]]

  @Test("adds list elements and fields, and keeps the rest")
  func withoutOwners() throws {
    let partial: Value = ["spec": ["containers": [["name": "side", "image": "s"], ["name": "a", "tty": true]]]]
    let merged = try StructuredMerge.merge(partial, into: pod, of: pods)
    #expect(
      merged["spec"]["containers"]
        == [["name": "side", "image": "s"], ["name": "a", "image": "a", "args": ["x"], "tty": true]])
  }

  @Test("refuses what is atomic or unknown, by its path")
  func refusals() {
    func refusal(_ spec: Value) -> [String] {
      do throws(StructuredMerge.Refusal) {
        _ = try StructuredMerge.merge(["spec": spec], into: pod, of: pods)
        return []
      } catch {
        switch error {
        case .atomic(let texts), .malformed(let texts): return texts
        }
      }
    }
    #expect(
      refusal(["containers": [["name": "a", "args": ["y"]]], "nodeSelector": ["a": "b"]])
        == [#".spec.containers[name="a"].args"#, ".spec.nodeSelector"])
    #expect(refusal(["colour": "red"]) == [".spec.colour: field not declared in schema"])
  }

  /// An earlier release wrote null for a key that was left to its default, and no `.` for undeclared maps.
  @Test("prunes by the sets that an earlier release stored")
  func earlierSets() async throws {
    let port: Value = [
      "type": "object",
      "properties": ["port": ["type": "integer"], "protocol": ["type": "string", "default": "TCP"]],
    ]
    let properties: Value = [
      "ports": [
        "type": "array", "items": port, "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["port", "protocol"],
      ],
      "free": ["type": "object", "x-kubernetes-preserve-unknown-fields": true],
    ]
    let schema: Value = ["openAPIV3Schema": ["type": "object", "properties": properties]]
    let definition: Value = [
      "spec": [
        "group": "example.com", "scope": "Cluster", "names": ["kind": "Pool", "plural": "pools"],
        "versions": [["name": "v1", "served": true, "storage": true, "schema": schema]],
      ]
    ]
    let resource = try #require(CustomResource.resources(of: definition).first)
    let element: Value = [".": [:], "f:port": [:]]
    let fields: Value = [
      "f:ports": [#"k:{"port":80,"protocol":null}"#: element, #"k:{"port":81,"protocol":null}"#: element],
      "f:free": ["f:a": ["f:b": [:]], "f:c": [:]],
    ]
    let live: Value = [
      "metadata": [
        "name": "p",
        "managedFields": [["manager": "m", "operation": "Apply", "apiVersion": "example.com/v1", "fieldsV1": fields]],
      ],
      "ports": [["port": 80, "protocol": "TCP"], ["port": 81, "protocol": "TCP"]], "free": ["a": ["b": 1], "c": 1],
    ]
    let manager = FieldManager(
      manager: "m", apiVersion: "example.com/v1", subresource: "", shape: MergeShape(resource),
      unowned: UnownedFields(), versions: nil, now: Timestamp(secondsSinceEpoch: 0))
    let applied = try await manager.apply(["ports": [["port": 81]], "free": ["c": 1]], to: live, isForced: false)
    #expect(applied["ports"] == [["port": 81, "protocol": "TCP"]])
    #expect(applied["free"] == ["c": 1])
  }
}
