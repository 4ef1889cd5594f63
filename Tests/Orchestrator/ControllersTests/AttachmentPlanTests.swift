import KubeAPI
import Testing

@testable import Controllers

/// The cases that take minutes or rare races. `components_storage.py` runs the others against an API server.
@Suite("Attaching and detaching")
struct AttachmentPlanTests {
  private static let name: String = "kubernetes.io/csi/disks.example^a^b"

  /// A node with the traits that the words name.
  private func place(_ words: String, idle: Int = 0) -> AttachmentPlan.Placement {
    let has: (Substring) -> Bool = Set(words.split(separator: " ")).contains
    var node: Value = ["status": ["conditions": [["type": "Ready", "status": has("lost") ? "Unknown" : "True"]]]]
    if !has("unmanaged") {
      node["metadata"]["annotations"] = ["volumes.kubernetes.io/controller-managed-attach-detach": "true"]
    }
    if has("mounted") { node["status"]["volumesInUse"] = [Value(Self.name)] }
    if has("reported") { node["status"]["volumesAttached"] = [["name": Value(Self.name)]] }
    if has("tainted") { node["spec"]["taints"] = [["key": "node.kubernetes.io/out-of-service"]] }
    var place = AttachmentPlan.Placement(node: has("deleted") ? nil : NodeView(node), idleTime: .seconds(idle))
    if has("wanted") {
      place.users = [(PodView(["metadata": ["name": "db", "namespace": has("foreign") ? "other" : "own"]]), "disk")]
    }
    if has("attached") || has("attaching") {
      place.attachment = AnyObjectView([
        "metadata": ["creationTimestamp": "1970-01-01T00:00:00Z"], "status": ["attached": Value(has("attached"))],
      ])
    }
    return place
  }

  private func plan(
    _ first: String, _ second: String = "wanted", seconds: Int = 0, forces: Bool = true
  ) throws -> AttachmentPlan {
    AttachmentPlan(
      try #require(CSIVolumeID(uniqueName: Self.name)),
      placements: ["a": place(first, idle: seconds), "b": place(second)], isShared: false, forcesOnTimeout: forces,
      now: Timestamp(secondsSinceEpoch: Int64(seconds)))
  }

  @Test("A lost or deleted node keeps a mounted volume for six minutes", arguments: ["lost", "deleted"])
  func timeout(state: String) throws {
    let node = "attached reported mounted \(state)"
    #expect(try plan(node, seconds: 359).steps.isEmpty)
    #expect(try plan(node, seconds: 359).checkAgainAfter == .seconds(1))
    #expect(try plan(node, seconds: 360).steps == ["a": .detach(isForced: true)])
    #expect(try plan(node, seconds: 9_999, forces: false).steps.isEmpty)
  }

  @Test("Time takes no volume from a ready node, from a pod, or from a kubelet that attaches by itself")
  func kept() throws {
    for node in ["mounted", "mounted lost wanted", "lost unmanaged"] {
      #expect(try plan("attached reported \(node)", seconds: 9_999).steps.isEmpty)
    }
    #expect(try plan("attached mounted lost tainted", forces: false).steps == ["a": .detach(isForced: true)])
  }

  @Test("Only one node gets a volume, also where its VolumeAttachment was deleted or exists twice")
  func oneWriter() throws {
    #expect(try plan("wanted").steps == ["a": .attach(volume: "disk")])
    #expect(try plan("attaching").steps == ["a": .detach(isForced: false)])
    #expect(try plan("wanted", "wanted reported mounted").steps == ["b": .attach(volume: "disk")])
    #expect(try plan("wanted attached", "wanted attached").steps == ["a": .report])
    #expect(try plan("wanted attached", "wanted attached reported").steps.isEmpty)
  }

  @Test("Events name a silent driver, and no pod of another namespace")
  func warnings() throws {
    #expect(try plan("wanted attaching", "", seconds: 119).warnings.isEmpty)
    #expect(
      try plan("wanted foreign attaching", seconds: 120).warnings.map(\.message) == [
        "AttachVolume.Attach failed for volume \"disk\" : timed out waiting for external-attacher of disks.example "
          + "CSI driver to attach volume a^b",
        "Multi-Attach error for volume \"disk\" Volume is already used by 1 pod(s) in different namespaces",
      ])
  }

  @Test("A deleted pod needs its volumes while a container runs")
  func terminating() {
    var pod: Value = ["metadata": ["deletionTimestamp": "1970-01-01T00:00:00Z"], "spec": ["nodeName": "a"]]
    #expect(!AttachmentPlan.needsVolumes(PodView(pod)))
    pod["status"]["initContainerStatuses"] = [["state": ["running": [:]]]]
    #expect(AttachmentPlan.needsVolumes(PodView(pod)))
  }

  @Test func `nothing is detached from a node that doesn't have the volume`() throws {
    #expect(try plan("", "tainted").steps.isEmpty)
  }
}
