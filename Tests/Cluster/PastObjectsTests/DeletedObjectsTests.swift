import KubeAPI
import Testing

@testable import PastObjects

/// Writes objects to a `DeletedObjects`, one revision each.
private struct Story {
  var list = DeletedObjects()
  var revision: Int64 = 0

  mutating func put(_ path: String, _ kind: String, metadata: Value = [:], volume: String? = nil) {
    let parts = path.split(separator: "/").map(String.init)
    var object: Value = ["apiVersion": "v1", "kind": Value(kind), "metadata": metadata, "data": ["key": "hidden"]]
    object["metadata"]["name"] = Value(parts.last)
    if parts.count > 2 { object["metadata"]["namespace"] = Value(parts[1]) }
    object["spec"]["volumeName"] = Value(volume)
    write(path, object)
  }

  mutating func write(_ path: String, _ object: Value?) {
    revision += 1
    list.add(
      ClusterPast.Change(key: "/registry/" + path, object: object, revision: revision, time: revision, isExact: true))
  }

  mutating func delete(_ path: String) { write(path, .none) }

  var rows: [String] {
    list.rows.map { row in
      let contents = row.contents.sorted { $0.key < $1.key }.map { "\($0.value) \($0.key)" }
      return
        ([row.deletion.object.title, row.state.rawValue] + contents + row.volumes + row.needs.map { "after \($0)" })
        .joined(separator: ", ")
    }
  }
}

@Suite struct DeletedObjectsTests {
  private let claim = "persistentvolumeclaims/shop/data"

  @Test func aNamespaceTakesAlongOnlyWhatWentDuringItsDeletion() {
    var story = Story()
    story.put("namespaces/shop", "Namespace")
    for name in ["early", "a", "b"] { story.put("configmaps/shop/\(name)", "ConfigMap") }
    story.put(claim, "PersistentVolumeClaim", volume: "v1")
    story.delete("configmaps/shop/early")
    story.put("namespaces/shop", "Namespace", metadata: ["deletionTimestamp": "t"])
    for path in ["configmaps/shop/a", "configmaps/shop/b", claim, "namespaces/shop"] { story.delete(path) }
    #expect(
      story.rows == [
        "Namespace shop, gone, 2 ConfigMap, 1 PersistentVolumeClaim, v1",
        "ConfigMap shop/early, gone, after Namespace shop",
      ])

    story.put("namespaces/shop", "Namespace")
    for name in ["a", "late"] { story.put("configmaps/shop/\(name)", "ConfigMap") }
    story.put(claim, "PersistentVolumeClaim", volume: "v2")
    story.delete("configmaps/shop/late")
    #expect(
      story.rows == [
        "ConfigMap shop/late, gone", "PersistentVolumeClaim shop/data, exists, v1",
        "Namespace shop, exists, 1 ConfigMap", "ConfigMap shop/early, gone",
      ])
  }

  @Test func eachFormerVolumeOfAClaimHasARowWithItsRevision() {
    var story = Story()
    for volume in ["v1", "v2", "v2"] {
      story.put(claim, "PersistentVolumeClaim", volume: volume)
      story.delete(claim)
    }
    let items = story.list.value["items"].elements
    #expect(
      items.map { "\($0["volumes"]) \($0["last"]) \($0["lastRevision"])" } == [
        #"["v2"] true "5""#, #"["v1"] false "1""#,
      ])
  }

  @Test func whatControllersMakeIsLeftOutButNotTheirSecrets() {
    var story = Story()
    let owned: Value = ["ownerReferences": [["kind": "Database", "controller": true]], "annotations": ["a": "hidden"]]
    for (path, kind) in [("pods/shop/a", "Pod"), ("secrets/shop/a", "Secret")] {
      story.put(path, kind, metadata: owned)
      story.delete(path)
    }
    #expect(story.rows == ["Secret shop/a, gone"])
    #expect(!story.list.rows[0].deletion.object.jsonString.contains("hidden"))
    #expect(
      ["events/a/b", "leases/a/b", "websessions/a", "secrets/a/b"].map {
        DeletedObjects.isWanted(key: "/registry/" + $0)
      }
        == [false, false, false, true])
  }

  @Test func theListIsBoundedButKeepsTheClaims() {
    var story = Story()
    story.put(claim, "PersistentVolumeClaim", volume: "v1")
    story.delete(claim)
    for number in 0..<DeletedObjects.Limits.rows + 5 {
      story.put("configmaps/shop/\(number)", "ConfigMap")
      story.delete("configmaps/shop/\(number)")
    }
    let value = story.list.value
    #expect(value["omitted"] == 5 && value["items"].elements.last?["name"] == "data")
  }
}
