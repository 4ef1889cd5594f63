import KubeAPI
import Testing

@testable import Controllers

/// Which pods come to an owner, and which go.
@Suite("Adoption")
struct AdoptionTests {
  private let selector = try? LabelSelector(object: ["matchLabels": ["app": "web"]])

  private func pod(
    _ name: String, app: Value = "web", phase: Value = "Running", held: Bool = false,
    ending: Bool = false
  ) -> Value {
    var pod: Value = [
      "metadata": ["name": Value(name), "uid": Value(name), "labels": ["app": app]],
      "status": ["phase": phase],
    ]
    if held { pod["metadata"]["finalizers"] = ["counted"] }
    if ending { pod["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z" }
    return pod
  }

  @Test("takes orphans of the selector, ended ones too")
  func orphans() throws {
    let selector = try #require(selector)
    let pods = [
      pod("runs"), pod("other", app: "db"), pod("goes", ending: true),
      pod("ended", phase: "Succeeded"), pod("uncounted", phase: "Succeeded", held: true),
    ]
    #expect(
      PodAdoption.orphans(among: pods, selector).map { AnyObjectView($0).name } == ["runs", "ended", "uncounted"])
  }

  @Test("lets go of pods that the selector no longer finds")
  func strangers() throws {
    let selector = try #require(selector)
    let pods = [pod("own"), pod("other", app: "db"), pod("goes", app: "db", ending: true)]
    #expect(
      PodAdoption.strangers(among: pods, selector).map { AnyObjectView($0).name } == ["other", "goes"])
  }

  @Test("by a StatefulSet is of pods with its names, ended ones too: each name is there once")
  func members() throws {
    let selector = try #require(selector)
    let pods = [pod("db-0", phase: "Failed"), pod("db-1"), pod("db-debug"), pod("db-2", app: "db")]
    func isMember(_ name: String) -> Bool { StatefulSetPlan.ordinal(of: name, in: "db") != nil }
    let orphans = PodAdoption.orphans(among: pods, selector, isMember: isMember)
    #expect(orphans.map { AnyObjectView($0).name } == ["db-0", "db-1"])
    let strangers = PodAdoption.strangers(among: pods, selector, isMember: isMember)
    #expect(strangers.map { AnyObjectView($0).name } == ["db-debug", "db-2"])
  }

  @Test("gives and takes the finalizer with the owner")
  func finalizer() throws {
    let owner: Value = [
      "apiVersion": "batch/v1", "kind": "Job", "metadata": ["name": "job", "uid": "1"],
    ]
    let taken = Adoption.adoption(of: pod("a"), by: owner, holding: "counted")["metadata"]
    #expect(taken["finalizers"] == ["counted"])
    #expect(taken["ownerReferences"][0]["uid"] == "1")
    let released = Adoption.release(of: pod("a", held: true), from: "1", holding: "counted")
    #expect(released["metadata"]["$deleteFromPrimitiveList/finalizers"] == ["counted"])
    #expect(
      Adoption.release(of: pod("a"), from: "1", holding: nil)["metadata"]
        == ["uid": "a", "ownerReferences": [["$patch": "delete", "uid": "1"]]])
  }
}
