import Foundation
import KubeAPI
import Synchronization
import TestKit
import Testing

@testable import Containers
@testable import Images
@testable import Linux
@testable import NodeAgent

@Suite("A pod's own volumes") struct PodVolumeTests {
  private let folder: TestFolder = TestFolder()
  private let api: ScriptedAPI = ScriptedAPI([:])
  private var paths: PodPaths { PodPaths(root: folder.path) }

  private func pod(_ spec: String) -> PodManifest { PodManifest(json("{'metadata':{'uid':'u'},'spec':{\(spec)}}")) }

  /// Prepares the start of the first container. `sandbox` stands for what the sandbox has in each volume.
  private func configure(_ pod: PodManifest, sandbox: String? = nil) async throws {
    let digest: Digest = try #require(Digest("sha256:" + String(repeating: "0", count: 64)))
    let image: Image = Image(id: digest, manifest: digest, names: [], layers: [], size: 0, configuration: .init())
    _ = try await ContainerPreparation(paths: paths, api: api, pathInSandbox: { _, _ in sandbox })
      .configuration(pod, pod.containers[0], image: image, attempt: 0, backOffStep: 0, environment: [])
  }

  @Test func `a Secret's file gets a file to be mounted on, which no update replaces`() async throws {
    let pod: PodManifest = pod(
      """
      'volumes':[{'name':'map','configMap':{'name':'m'}},{'name':'secret','secret':{'secretName':'s'}}],
      'containers':[{'name':'c','volumeMounts':[{'name':'map','mountPath':'/c'},
      {'name':'secret','mountPath':'/c/old','subPath':'key'},{'name':'secret','mountPath':'/c/new','subPath':'key'}]}]
      """)
    let (sandbox, map): (String, String) = (folder.path + "/sandbox", paths.volume("u", "map"))
    let volumes: PodVolumes = PodVolumes(paths: paths, api: api, pathInSandbox: { _, _ in sandbox })
    api.state.withLock {
      $0.configMaps["m"] = ["data": ["old": "placeholder", "other": "1"]]
      $0.secrets["s"] = ["kind": "Secret", "data": ["key": "MQ=="]]
    }
    try await volumes.prepare(pod)
    let version: String? = Disk.target(ofLink: map + "/..data")
    _ = await volumes.refresh(pod)
    #expect(Disk.target(ofLink: map + "/..data") == version)
    try await configure(pod, sandbox: sandbox)
    api.state.withLock { $0.configMaps["m"] = ["data": ["old": "placeholder", "other": "2"]] }
    _ = await volumes.refresh(pod)
    #expect(["old", "new", "other"].map { Disk.kind("\(map)/\($0)") } == [.file, .file, .link])
    #expect(Disk.readLine(map + "/other") == "2")
  }

  @Test(arguments: [
    ("{'name':'other','mountPath':'/x'}", ["a", "b"]), ("{'name':'v','mountPath':'/x'}", []),
    ("{'name':'v','mountPath':'/x/'},{'name':'other','mountPath':'x/./b'}", ["b"]),
    ("{'name':'v','mountPath':'/x','subPath':'a/file'}", ["b"]),
    ("{'name':'v','mountPath':'/x','subPathExpr':'$(A)'}", []),
  ])
  func `a key stays visible if any container may read it`(mounts: String, covered: [String]) {
    let pod: PodManifest = pod(
      """
      'initContainers':[{'volumeMounts':[\(mounts)]}],'containers':[{'volumeMounts':[{'name':'v','mountPath':'/c'},
      {'name':'w','mountPath':'/c/a'},{'name':'w','mountPath':'/c/b'},{'name':'w','mountPath':'/c/deep/er'}]}]
      """)
    #expect(PodVolumes.coveredNames(in: "v", pod) == Set(covered))
  }

  @Test func `a hostPath without a type is created for each start, unless the sandbox shares it`() async throws {
    let pod: PodManifest = pod(
      """
      'volumes':[{'name':'a','hostPath':{'path':'\(folder.path)/late'}},
      {'name':'b','hostPath':{'path':'\(folder.path)/shared'}}],'containers':[{'name':'c','volumeMounts':[
      {'name':'a','mountPath':'/a'},{'name':'b','mountPath':'/b','mountPropagation':'Bidirectional'}]}]
      """)
    try await PodVolumes(paths: paths, api: api).prepare(pod)
    #expect(Disk.kind(folder.path + "/late") == nil && Disk.kind(folder.path + "/shared") == .directory)
    try await configure(pod)
    #expect(Disk.kind(folder.path + "/late") == .directory)
  }

  @Test func `FileOrCreate follows a link, and touches no neighbour`() async throws {
    let path: String = folder.path + "/lock"
    try #require(symlink("real", path) == 0)
    try Disk.write([1], to: path + ".new", isDurable: false)
    let pod: PodManifest = pod(
      """
      'volumes':[{'name':'v','hostPath':{'path':'\(path)','type':'FileOrCreate'}}],
      'containers':[{'volumeMounts':[{'name':'v'}]}]
      """)
    try await PodVolumes(paths: paths, api: api).prepare(pod)
    #expect(["lock", "real", "lock.new"].map { Disk.kind("\(folder.path)/\($0)") } == [.link, .file, .file])
  }

  @Test func `a volume in memory is as large as the node's memory if any container has no limit`() {
    let whole: Int64 = ResourceReservation().allocatable("memory", directory: folder.path).value
    for limits in ["", "'memory':'0'"] {
      let pod: PodManifest = pod(
        """
        'initContainers':[{'resources':{'limits':{\(limits)}}}],
        'containers':[{'resources':{'limits':{'memory':'1Mi'}}}],
        'volumes':[{'name':'v','emptyDir':{'medium':'Memory'}}]
        """)
      #expect(PodVolumes(paths: paths, api: api).memoryVolumes(pod).first?.sizeBytes == whole)
    }
  }

  @Test(arguments: [(403, ["FailedMount"]), (404, ["FailedMount"]), (429, []), (503, [])])
  func `a refused update is an event, and an outage is none`(code: Int, events: [String]) async {
    api.state.withLock { $0.tokenRefusal = StatusError(status: [:], code: code) }
    let pod: PodManifest = pod(
      """
      'volumes':[{'name':'v','projected':{'sources':[{'serviceAccountToken':{'path':'token'}}]}}],
      'containers':[{'volumeMounts':[{'name':'v'}]}]
      """)
    #expect(await PodVolumes(paths: paths, api: api).refresh(pod) == PodVolumes.Limits.retry)
    #expect(api.state.withLock { $0.events } == events)
  }
}
