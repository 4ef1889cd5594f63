import KubeAPI
import Primitives
import Testing

@testable import Containers
@testable import Images
@testable import NodeAgent

@Suite("What a node says of itself") struct NodeObjectTests {
  private let node = NodeObject(name: "a", port: 10_250, runtimeVersion: "test://1", version: .oldest, images: [])
  private let facts = MachineFacts(
    processors: 2, memoryBytes: 8 << 30, availableMemoryBytes: 4 << 30, storageBytes: 100 << 30,
    availableStorageBytes: 50 << 30, hostname: "a", addresses: ["10.0.0.1"], kernelVersion: "6", osImage: "Linux",
    machineID: "m", bootID: "b", architecture: "amd64")

  @Test func `reservations and hard thresholds are not allocatable`() throws {
    var node = node
    func allocatable() -> [String?] {
      let status = node.status(facts, previous: .null, now: Timestamp(secondsSinceEpoch: 1_000))
      #expect(status["capacity"]["cpu"] == "2" && status["capacity"]["memory"] == "8388608Ki")
      return ["cpu", "memory", "ephemeral-storage"].map { status["allocatable"][$0].string }
    }
    #expect(allocatable() == ["2", "7969177Ki", "104857600Ki"])
    node.registration.reservation = try ResourceReservation(
      system: ["cpu=200m", "memory=512Mi"], kube: ["cpu=0.3", "memory=512Mi", "ephemeral-storage=5Gi"], pidsPerPod: nil)
    node.registration.reservation.eviction = try EvictionPolicy(hard: EvictionPolicy.defaultHard)
    #expect(allocatable() == ["1500m", "7237632Ki", "94371840Ki"])
  }

  @Test func `the pods' cgroup is limited to what is not reserved`() throws {
    var reservation = try ResourceReservation(system: ["cpu=1", "memory=1k"], kube: ["pid=100"], pidsPerPod: .max)
    reservation.eviction = try EvictionPolicy(hard: "memory.available<100")
    let limits = try reservation.limits { _ in 4_000 }
    func files(_ cgroups: Cgroups) -> [String] {
      (limits.settings(ofParent: "/m", cgroups) + limits.settings(ofPod: "/m/p", cgroups)).map { "\($0) \($1)" }
    }
    #expect(
      files(.version2) == ["/m/pids.max 3900", "/m/cpu.weight 118", "/m/memory.max 3000", "/m/p/pids.max 4194304"])
    #expect(
      files(.hybrid) == [
        "/pids/m/pids.max 3900", "/cpu/m/cpu.shares 3072", "/memory/m/memory.limit_in_bytes 3000",
        "/pids/m/p/pids.max 4194304",
      ])
    #expect(try ResourceReservation(system: [], kube: [], pidsPerPod: -1).limits { _ in 4_000 } == NodeLimits())
  }

  @Test(arguments: [
    ("memory", "not 'memory'"), ("memory=-1", "not 'memory=-1'"), ("memory=1GB", "not 'memory=1GB'"),
    ("gpu=1", "not 'gpu'"), ("cpu=4", "no cpu: they reserve 4 of this machine's 4"), ("memory=9Ei", "no memory"),
  ])
  func `a reservation that can't hold is refused`(entry: String, cause: String) {
    let error = #expect(throws: UsageFailure.self) {
      try ResourceReservation(system: [entry], kube: [], pidsPerPod: nil).limits { _ in 4_000 }
    }
    #expect(error.map { "\($0)" }?.contains(cause) == true)
  }

  @Test func `the largest images are listed, with five names each`() {
    let images: [Image] = (1...60).map { (number: Int) -> Image in
      var image: Image = Image(named: "r.io/app\(number):1")
      image.names += [image.repositoryDigest] + (2...9).map { "r.io/app\(number):\($0)" }
      image.size = Int64(number)
      return image
    }
    let node: NodeObject = NodeObject(name: "a", port: 1, runtimeVersion: "", version: .oldest, images: images)
    let listed: [Value] = node.status(facts, previous: .null, now: Timestamp(secondsSinceEpoch: 0))["images"].elements
    #expect(listed.compactMap { $0["sizeBytes"].int } == Array((11...60).reversed()))
    let tags: [String] = (1...4).map { "r.io/app60:\($0)" }
    #expect(listed[0]["names"].strings == [images[59].repositoryDigest] + tags)
  }

  @Test func `what is withdrawn is taken out of the status, and the platform's labels come back`() {
    let known: Value = ["allocatable": ["example.com/dongle": "4"], "nodeInfo": ["swap": ["capacity": 1]]]
    let status: Value = node.status(facts, previous: known, now: Timestamp(secondsSinceEpoch: 0))
    #expect(status["allocatable"].jsonString.contains(#""example.com/dongle":null"#))
    #expect(status["nodeInfo"].jsonString.contains(#""swap":null"#))
    var object: Value = node.object(facts, now: Timestamp(secondsSinceEpoch: 0))
    #expect(node.platformPatch(for: object, facts)?.jsonString == nil)
    object["metadata"]["labels"]["kubernetes.io/os"] = "windows"
    let patch: String? = node.platformPatch(for: object, facts)?.jsonString
    #expect(patch == #"{"metadata":{"labels":{"kubernetes.io/os":"linux"}}}"#)
  }

  @Test func `huge pages that the machine no longer has are withdrawn`() {
    let pools: Value = ["hugepages-1Gi": "2Gi", "hugepages-2Mi": "4Mi"]
    let status: Value = node.status(facts, previous: ["capacity": pools, "allocatable": pools], now: .now)
    for key in ["capacity", "allocatable"] {
      #expect(status[key].jsonString.contains(#""hugepages-1Gi":null"#) && status[key]["hugepages-2Mi"] == "0")
    }
  }

  @Test func `an overwritten address needs a report, and a heartbeat or a volume needs none`() {
    let first: Value = node.status(facts, previous: .null, now: Timestamp(secondsSinceEpoch: 0))
    var later: Value = node.status(facts, previous: first, now: Timestamp(secondsSinceEpoch: 10))
    later["volumesInUse"] = ["a"]
    #expect(NodeObject.comparable(later) == NodeObject.comparable(first))
    later["addresses"] = [["type": "InternalIP", "address": "10.0.0.9"]]
    #expect(NodeObject.comparable(later) != NodeObject.comparable(first))
  }

  @Test func `what others say that it has can be had`() {
    let known: Value = ["capacity": ["cpu": "64", "example.com/dongle": "4"]]
    let status = node.status(facts, previous: known, now: Timestamp(secondsSinceEpoch: 1_000))
    #expect(status["capacity"]["example.com/dongle"] == "4")
    #expect(status["allocatable"]["example.com/dongle"] == "4")
    #expect(status["capacity"]["cpu"] == "2")
    let fresh = node.status(facts, previous: .null, now: Timestamp(secondsSinceEpoch: 1_000))
    #expect(fresh["allocatable"]["example.com/dongle"].isNull)
  }

  @Test func `from 1.37 on a node reports its user namespace, and its storage in decimal units`() {
    func status(_ version: KubernetesVersion) -> Value {
      NodeObject(name: "a", port: 1, runtimeVersion: "", version: version, images: [])
        .status(facts, previous: .null, now: Timestamp(secondsSinceEpoch: 0))
    }
    #expect(!status(.v136)["nodeInfo"].has("runningInUserNamespace"))
    #expect(status(.v137)["nodeInfo"]["runningInUserNamespace"] == false)
    #expect(status(.v136)["capacity"]["ephemeral-storage"] == "104857600Ki")
    #expect(status(.v137)["capacity"]["ephemeral-storage"] == "107374182400")
    #expect(!MachineFacts.isUserNamespace(map: Array("         0          0 4294967295\n".utf8)))
    #expect(MachineFacts.isUserNamespace(map: Array("0 1000 1\n1 100000 65536\n".utf8)))
  }
}
