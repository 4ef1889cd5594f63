import KubeAPI
import Testing

@testable import Controllers

/// Which claim gets which volume.
@Suite("Volumes and claims")
struct VolumeTests {
  private static func claim(
    class name: String = "disks", size: String = "2Gi", volume: String = "", phase: String = "Pending",
    _ more: Value = [:]
  ) -> VolumeClaimView {
    var claim: Value = [
      "metadata": ["name": "data", "namespace": "team", "uid": "1"],
      "spec": [
        "storageClassName": Value(name), "accessModes": ["ReadWriteOnce"],
        "resources": ["requests": ["storage": Value(size)]], "volumeName": Value(volume),
      ], "status": ["phase": Value(phase)],
    ]
    if phase != "Pending" { claim["metadata"]["annotations"][VolumeClaimView.bindCompletedKey] = "yes" }
    for member in more.members { claim["spec"][member.key] = member.value }
    return VolumeClaimView(claim)
  }

  private static func volume(
    _ name: String, _ size: String, class kind: String = "disks", claim: Value = .null, node: String? = nil
  ) -> VolumeView {
    var volume: Value = [
      "metadata": ["name": Value(name), "labels": ["speed": Value(name)]],
      "spec": [
        "storageClassName": Value(kind), "accessModes": ["ReadWriteOnce", "ReadOnlyMany"],
        "capacity": ["storage": Value(size)], "claimRef": claim,
      ],
    ]
    if let node {
      volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"] = [
        ["matchExpressions": [["key": "host", "operator": "In", "values": [Value(node)]]]]
      ]
    }
    return VolumeView(volume)
  }

  private static func kind(_ provisioner: String, waits: Bool = false) -> StorageClassView {
    StorageClassView([
      "metadata": ["name": "disks"], "provisioner": Value(provisioner),
      "volumeBindingMode": waits ? "WaitForFirstConsumer" : "Immediate",
    ])
  }

  private func decide(
    _ claim: VolumeClaimView, _ volumes: [VolumeView], _ kind: StorageClassView? = nil, node: String? = nil
  ) -> String {
    let node = node.map { NodeView(["metadata": ["name": Value($0), "labels": ["host": Value($0)]]]) }
    return switch ClaimPlan.decide(claim, volumes: volumes, storageClass: kind, node: node) {
    case .bind(let name): "bind \(name)"
    case .provision(let name): "ask \(name)"
    case .wait(let notice): notice.message
    case .lost(let notice): "lost: \(notice.reason)"
    }
  }

  @Test("The smallest free volume that does is taken")
  func smallest() {
    let volumes = [
      Self.volume("small", "1Gi"), Self.volume("huge", "9Gi"), Self.volume("large", "3Gi"),
      Self.volume("other", "2Gi", class: "tapes"),
      Self.volume("taken", "2Gi", claim: ["name": "else", "namespace": "team", "uid": "9"]),
    ]
    #expect(decide(Self.claim(), volumes) == "bind large")
    var plain: Value = Self.volume("plain", "8Gi").object
    plain["spec"]["accessModes"] = ["ReadWriteOnce"]
    #expect(decide(Self.claim(), volumes + [VolumeView(plain)]) == "bind plain")
    #expect(decide(Self.claim(["selector": ["matchLabels": ["speed": "huge"]]]), volumes) == "bind huge")
    #expect(decide(Self.claim(["accessModes": ["ReadWriteMany"]]), volumes, Self.kind("x")) == "ask x")
    #expect(decide(Self.claim(["volumeMode": "Block"]), volumes, Self.kind("x")) == "ask x")
  }

  @Test("One that is kept for the claim goes before all others, if it has the size and the modes")
  func kept() {
    let reference: Value = ["name": "data", "namespace": "team"]
    let volumes = [Self.volume("free", "2Gi"), Self.volume("kept", "3Gi", class: "tapes", claim: reference)]
    #expect(decide(Self.claim(), volumes) == "bind kept")
    #expect(decide(Self.claim(volume: "kept", phase: "Lost"), volumes) == "bind kept")
    let misfits: [Value] = [
      ["resources": ["requests": ["storage": "4Gi"]]], ["accessModes": ["ReadWriteMany"]], ["volumeMode": "Block"],
      ["volumeAttributesClassName": "gold"],
    ]
    for spec in misfits { #expect(decide(Self.claim(spec), volumes, Self.kind("x")) == "ask x") }
    // It was another claim's of the same name.
    let old: Value = ["name": "data", "namespace": "team", "uid": "0"]
    #expect(decide(Self.claim(), [Self.volume("old", "2Gi", claim: old)], Self.kind("x")) == "ask x")
  }

  @Test("A claim that names a free volume gets it only if it fits")
  func named() {
    func outcome(_ spec: Value, size: String = "2Gi", phase: String = "Pending") -> Substring {
      decide(Self.claim(size: size, volume: "v", phase: phase, spec), [Self.volume("v", "2Gi")])
        .trimmingPrefix("Cannot bind to requested volume \"v\": ")
    }
    #expect(outcome([:]) == "bind v")
    #expect(outcome([:], size: "3Gi") == "requested PV is too small")
    #expect(outcome(["storageClassName": ""]) == "storageClassName does not match")
    #expect(outcome(["volumeAttributesClassName": "gold"]) == "volumeAttributesClassName does not match")
    #expect(outcome(["volumeMode": "Block"]) == "incompatible volumeMode")
    #expect(outcome(["accessModes": ["ReadWriteMany"]]) == "incompatible accessMode")
    for phase in ["Bound", "Lost"] { #expect(outcome(["storageClassName": ""], phase: phase) == "bind v") }
    var deleted = Self.volume("v", "2Gi").object
    deleted["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    #expect(decide(Self.claim(volume: "v"), [VolumeView(deleted)]).contains("marked for deletion"))
  }

  @Test("The beta annotation names a claim's class, and a bound claim keeps its volume")
  func betaClass() {
    func annotated(_ claim: VolumeClaimView) -> VolumeClaimView {
      var object: Value = claim.object
      object["metadata"]["annotations"][StorageClassView.betaKey] = "gold"
      return VolumeClaimView(object)
    }
    let volumes = [Self.volume("plain", "2Gi"), Self.volume("golden", "9Gi", class: "gold")]
    #expect(decide(annotated(Self.claim()), volumes) == "bind golden")
    #expect(decide(annotated(Self.claim(volume: "plain")), volumes).hasSuffix("storageClassName does not match"))
    #expect(decide(annotated(Self.claim(volume: "plain", phase: "Bound")), volumes) == "bind plain")
    let classes = [StorageClassView(StorageClassView.local)]
    #expect(ClaimPlan.lateDefault(for: annotated(VolumeClaimView([:])), among: classes) == nil)
  }

  @Test("A deleted claim waits for a finished pod, unless that waits for the claim")
  func protection() {
    var pod: Value = ["apiVersion": "v1", "kind": "Pod", "metadata": ["name": "job", "uid": "8"]]
    var claim: Value = ["metadata": ["name": "job-v"]]
    func isHeld() -> Bool { ClaimPlan.isHeld(VolumeClaimView(claim), by: PodView(pod)) }
    pod["spec"]["volumes"] = [["name": "v", "persistentVolumeClaim": ["claimName": "job-v"]]]
    #expect(!isHeld())
    pod["spec"]["nodeName"] = "a"
    pod["status"]["phase"] = "Succeeded"
    #expect(isHeld())
    pod["spec"]["volumes"] = [["name": "v", "ephemeral": [:]]]
    #expect(!isHeld())
    claim["metadata"]["ownerReferences"] = [OwnerReference(controller: pod).value]
    pod["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    #expect(isHeld())
    pod["metadata"]["deletionGracePeriodSeconds"] = 0
    #expect(!isHeld())
  }

  @Test("A class that waits for the pod leaves the choice of a volume to the scheduler")
  func waiting() {
    let volumes = [Self.volume("here", "2Gi", node: "a"), Self.volume("there", "3Gi", node: "b")]
    let kind = Self.kind("x", waits: true)
    #expect(decide(Self.claim(), volumes, kind) == "waiting for first consumer to be created before binding")
    var chosen = Self.claim().object
    chosen["metadata"]["annotations"][VolumeClaimView.selectedNodeKey] = "b"
    #expect(decide(VolumeClaimView(chosen), volumes, kind, node: "b") == "ask x")
    #expect(decide(Self.claim(), [Self.volume("v", "2Gi", claim: Self.claim().reference)], kind) == "bind v")
    let pods: [PodView] = [PodView(["metadata": ["name": "db"]])]
    let plan: ClaimPlan = ClaimPlan.decide(Self.claim(), volumes: [], storageClass: kind, node: nil, pods: pods)
    #expect(plan.notice?.message == "waiting for pod db to be scheduled")
  }

  @Test("Who waits is told for what")
  func notices() {
    #expect(
      decide(Self.claim(class: ""), [])
        == "no persistent volumes available for this claim and no storage class is set")
    #expect(decide(Self.claim(), []) == "storageclass.storage.k8s.io \"disks\" not found")
    #expect(decide(Self.claim(volume: "gone", phase: "Bound"), []) == "lost: ClaimLost")
    let other = Self.volume("mine", "2Gi", claim: ["name": "else", "namespace": "team", "uid": "9"])
    #expect(decide(Self.claim(volume: "mine", phase: "Bound"), [other]) == "lost: ClaimMisbound")
    #expect(
      decide(Self.claim(volume: "mine"), [other])
        == "volume \"mine\" already bound to a different claim.")
    #expect(decide(Self.claim(), [], Self.kind(StorageClassView.localProvisioner)).hasSuffix("WaitForFirstConsumer"))
    #expect(decide(Self.claim(), [], Self.kind("kubernetes.io/rbd")).hasPrefix("no volume plugin matched"))
    for (name, reason) in ["": "ClaimLost", "gone": "ClaimLost", "mine": "ClaimMisbound"] {
      var restored: Value = Self.claim(volume: name, phase: "Bound").object
      restored["status"]["phase"] = "Pending"
      #expect(decide(VolumeClaimView(restored), [other, Self.volume("free", "2Gi")]) == "lost: \(reason)")
    }
    let asked = ClaimPlan.provision(by: "example.com/disks").notice
    #expect(asked?.reason == "ExternalProvisioning" && asked?.message.contains("'example.com/disks'") == true)
    #expect(ClaimPlan.bind(volume: "mine").notice == nil)
  }

  @Test("A claim has its volume's capacity from when it gets it until somebody resizes it")
  func capacity() {
    let volume = Self.volume("v", "9Gi")
    let bound = ClaimPlan.status(of: Self.claim(), phase: "Bound", volume: volume)
    #expect(bound["capacity"] == ["storage": "9Gi"])
    #expect(bound["accessModes"] == ["ReadWriteOnce", "ReadOnlyMany"])
    var claim = Self.claim(volume: "v", phase: "Bound").object
    claim["status"]["capacity"] = ["storage": "5Gi"]
    let resized = VolumeClaimView(claim)
    #expect(ClaimPlan.status(of: resized, phase: "Bound", volume: volume)["capacity"] == ["storage": "5Gi"])
    #expect(ClaimPlan.status(of: resized, phase: "Lost", volume: nil)["capacity"].isNull)
    #expect(ClaimPlan.notice(ofExpanding: resized, on: volume) == nil)
    var grown: Value = volume.object
    grown["metadata"]["annotations"]["volume.alpha.kubernetes.io/pre-resize-capacity"] = "4Gi"
    #expect(
      ClaimPlan.status(of: Self.claim(), phase: "Bound", volume: VolumeView(grown))["capacity"]["storage"] == "4Gi")
  }

  @Test("A released volume fails if nothing can reclaim it")
  func reclaim() {
    let cases: [(policy: Value, source: String, provisioner: Value, phase: VolumePhase)] = [
      ("Retain", "nfs", nil, .released), ("Delete", "nfs", nil, .failed), ("Recycle", "nfs", nil, .failed),
      ("Delete", "csi", nil, .released), ("Delete", "nfs", "example.com/nfs", .released),
      ("Delete", "rbd", "kubernetes.io/rbd", .failed),
    ]
    for (policy, source, provisioner, phase) in cases {
      var volume: Value = Self.volume("v", "2Gi", claim: Self.claim().reference).object
      (volume["spec"]["persistentVolumeReclaimPolicy"], volume["spec"][source]) = (policy, [:])
      volume["metadata"]["annotations"]["pv.kubernetes.io/provisioned-by"] = provisioner
      #expect(VolumePhase.decide(VolumeView(volume), claim: nil) == phase)
    }
  }

  @Test("A volume is freed when its claim has got another, but not while the binding is under way")
  func unbinding() {
    var volume: Value = Self.volume("v", "2Gi", claim: Self.claim().reference).object
    volume["status"]["phase"] = "Bound"
    func reference(after name: String) -> Value? {
      VolumePlan.unbound(VolumeView(volume), from: Self.claim(volume: name))?.claim
    }
    #expect(VolumePhase.decide(VolumeView(volume), claim: Self.claim()) == .bound)
    #expect(["", "v"].compactMap(reference).isEmpty)
    #expect(reference(after: "other").map { $0.has("name") && !$0.has("uid") } == true)
    volume["metadata"]["annotations"][VolumePlan.boundByControllerKey] = "yes"
    #expect(reference(after: "other")?.isNull == true)
  }

  @Test("A volume is released when its claim is gone, and never given to the next of that name")
  func phases() {
    let claim = Self.claim(volume: "v", phase: "Bound")
    #expect(VolumePhase.decide(Self.volume("v", "1Gi"), claim: nil) == .available)
    #expect(VolumePhase.decide(Self.volume("v", "1Gi", claim: claim.reference), claim: claim) == .bound)
    #expect(VolumePhase.decide(Self.volume("v", "1Gi", claim: claim.reference), claim: nil) == .released)
    var next = claim.object
    next["metadata"]["uid"] = "2"
    #expect(
      VolumePhase.decide(Self.volume("v", "1Gi", claim: claim.reference), claim: VolumeClaimView(next))
        == .released)
  }

  @Test("A StatefulSet's pods have claims of their own, which go with the set only where it says so")
  func templates() throws {
    var set: Value = [
      "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": ["name": "db", "namespace": "team", "uid": "7"],
      "spec": [
        "selector": ["matchLabels": ["app": "db"]],
        "volumeClaimTemplates": [["metadata": ["name": "data"], "spec": ["accessModes": ["ReadWriteOnce"]]]],
      ],
    ]
    let claim = try #require(StatefulSetPlan.claims(of: AnyObjectView(set), pod: "db-0").first)
    #expect(AnyObjectView(claim).key == "team/data-db-0")
    #expect(claim["metadata"]["labels"] == ["app": "db"])
    #expect(claim["metadata"]["ownerReferences"].isNull)
    set["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] = "Delete"
    let owned = StatefulSetPlan.claims(of: AnyObjectView(set), pod: "db-0")
    #expect(owned.map(AnyObjectView.init).first?.controller?.uid == "7")
  }

  @Test("Claims go with their set or with their pod, as the set says, unless they are somebody else's")
  func owners() {
    var set: Value = [
      "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": ["name": "db", "uid": "7"], "spec": ["replicas": 1],
    ]
    let pod = PodView(["apiVersion": "v1", "kind": "Pod", "metadata": ["name": "db-1", "uid": "8"]])
    func owners(_ references: [Value], isWanted: Bool = true, isReached: Bool = true) -> [String]? {
      let claim: Value = ["metadata": ["name": "data-db-1", "ownerReferences": .array(references)]]
      return ClaimOwners.references(
        of: claim, in: AnyObjectView(set), pod: pod, isWanted: isWanted, isReached: isReached)?
        .map { $0["uid"].string ?? "" }
    }
    let ours = OwnerReference(controller: set).value
    var weak = ours
    weak["controller"] = false
    let other: Value = ["apiVersion": "v1", "kind": "ConfigMap", "name": "x", "uid": "9"]
    var controller = other
    controller["controller"] = true
    #expect(owners([]) == nil)
    #expect(owners([ours]) == [])
    set["spec"]["persistentVolumeClaimRetentionPolicy"] = ["whenDeleted": "Delete", "whenScaled": "Delete"]
    #expect(owners([]) == ["7"])
    #expect(owners([ours]) == nil)
    #expect(owners([weak]) == ["7"])
    #expect(owners([other]) == ["9", "7"])
    #expect(owners([controller]) == nil)
    #expect(owners([ours], isWanted: false) == ["8"])
    #expect(owners([ours], isWanted: false, isReached: false) == nil)
    #expect(owners([OwnerReference(controller: pod.object).value], isReached: false) == ["7"])
    #expect(ClaimOwners.hasConflict(["metadata": ["ownerReferences": [controller]]], in: AnyObjectView(set), pod: pod))
    // An earlier set of that name is gone, and takes its claim along.
    var stale = ours
    stale["uid"] = "1"
    #expect(owners([stale]) == nil)
  }
}
