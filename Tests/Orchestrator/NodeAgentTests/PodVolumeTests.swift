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

  @Test func `an emptyDir whose creation was cut off is finished`() async throws {
    let pod: PodManifest = pod(
      "'volumes':[{'name':'v','emptyDir':{}}],'containers':[{'volumeMounts':[{'name':'v','mountPath':'/v'}]}]")
    let path: String = paths.volume("u", "v")
    try Disk.makeDirectories(path + ".new", mode: 0o700)
    try await PodVolumes(paths: paths, api: api).prepare(pod)
    var info: stat = stat()
    try #require(lstat(path, &info) == 0)
    #expect(info.st_mode & 0o777 == 0o777)
    #expect(Disk.kind(path + ".new") == nil)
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
    let nested: NestedMounts = NestedMounts(in: "v", pod)
    #expect(nested.covered.subtracting(["deep/er"]) == Set(covered))
    #expect(nested.folders == (mounts.contains("subPathExpr") ? [] : ["deep"]))
  }

  @Test(arguments: [false, true])
  func `a mount point among the keys of a subdirectory survives updates`(isOfEarlierRelease: Bool) throws {
    let volume: String = folder.path + "/v"
    let nested: NestedMounts = NestedMounts(covered: ["d/over"], folders: ["d"])
    func publish(_ text: String, as keys: [String], _ nested: NestedMounts) throws -> String? {
      var files: PodVolumes.Files = PodVolumes.Files(nested: nested)
      for key in keys { try files.add(key, Array(text.utf8), 0o644) }
      try PodVolumes(paths: paths, api: api).publish(files, to: volume, group: nil)
      return Disk.target(ofLink: volume + "/..data")
    }
    let keys: [String] = ["d/gone", "d/kept", "d/over", "d/e/deep"]
    let version: String? = try publish("old", as: keys, isOfEarlierRelease ? NestedMounts() : nested)
    #expect(try publish("old", as: keys, nested) == version)
    #expect(Disk.kind(volume + "/d") == (isOfEarlierRelease ? .link : .directory))
    // An earlier release's link leads into the current version, which an update removes with its mount point.
    if !isOfEarlierRelease { try Disk.makeDirectories(volume + "/d/over") }
    _ = try publish("new", as: Array(keys.dropFirst()), nested)
    #expect(Disk.names(in: volume + "/d") == ["e", "kept", "over"])
    #expect(Disk.kind(volume + "/d/over") == (isOfEarlierRelease ? .file : .directory))
    #expect(Disk.readLine(volume + "/d/kept") == "new" && Disk.readLine(volume + "/d/e/deep") == "new")
  }

  @Test(arguments: [
    ("inner", true), ("./inner/../inner", true), ("/", false), ("..", false), ("inner/../..", false),
    ("missing", false), ("link", false),
  ])
  func `a subPath in memory follows only links that stay in the volume`(target: String, isAllowed: Bool) async throws {
    let sandbox: String = folder.path + "/sandbox"
    try Disk.makeDirectories(sandbox + "/inner")
    try #require(symlink(target, sandbox + "/link") == 0)
    let pod: PodManifest = pod(
      """
      'volumes':[{'name':'v','emptyDir':{'medium':'Memory'}}],
      'containers':[{'name':'c','volumeMounts':[{'name':'v','mountPath':'/v','subPath':'link/new'}]}]
      """)
    var refusal: String?
    do { try await configure(pod, sandbox: sandbox) } catch let error as PreparationError { refusal = "\(error)" }
    #expect(refusal == (isAllowed ? nil : "subPath \"link/new\" escapes its volume"))
  }

  @Test func `a subPath below a file is the author's error`() throws {
    try Disk.write([], to: folder.path + "/file", isDurable: false)
    #expect(throws: PreparationError.self) { _ = try ContainerPreparation.resolve("file/new", in: folder.path) }
  }

  @Test func `a claim that can't be used is reported in kubelet's words`() async {
    let pod: PodManifest = pod(
      """
      'volumes':[{'name':'v','persistentVolumeClaim':{'claimName':'c'}}],'containers':[{'volumeMounts':[{'name':'v'}]}]
      """)
    var message: String = ""
    do { try await PodVolumes(paths: paths, api: api).prepare(pod) } catch { message = "\(error)" }
    #expect(message == "Unable to attach or mount volumes: volume \"v\": persistentvolumeclaim \"c\" not found")
  }

  @Test func `the annotations say where the pod comes from`() {
    var pod: Value = ["metadata": ["creationTimestamp": "2026-01-02T03:04:05Z"]]
    let lines: [Substring] = (PodFields.value("metadata.annotations", of: pod) ?? "").split(separator: "\n")
    #expect(lines.first?.hasPrefix("kubernetes.io/config.seen=\"2026-01-02T03:04:05") == true)
    #expect(lines.last == "kubernetes.io/config.source=\"api\"")
    pod["metadata"]["annotations"] = ["kubernetes.io/config.source": "file"]
    #expect(PodFields.value("metadata.annotations['kubernetes.io/config.source']", of: pod) == "file")
  }

  @Test func `a pod's limit is no default if it is zero, or for huge pages`() throws {
    let pod: PodManifest = pod("'resources':{'limits':{'hugepages-2Mi':'4Mi','cpu':'0'}}")
    func limit(_ name: String) throws -> String {
      try ContainerPreparation.resourceField(
        ["resource": Value("limits." + name)], pod, [:], ResourceReservation(), directory: folder.path)
    }
    #expect(try limit("hugepages-2Mi") == "0")
    #expect(try limit("cpu") != "0")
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
