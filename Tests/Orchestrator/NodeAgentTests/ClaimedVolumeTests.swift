import HTTPServer
import KubeAPI
import KubeClient
import Logging
import TestKit
import Testing

@testable import NodeAgent

/// Which claims a node mounts. Each claim `NAME` is bound to the volume `NAME`, and the name says what is special.
@Suite struct ClaimedVolumeTests {
  private static func object(at path: String, directory: String) -> Value {
    let name = String(path.split(separator: "/").last ?? "")
    var object = json("{'metadata':{'name':'\(name)','namespace':'n','uid':'1','labels':{'zone':'\(name)'}}}")
    object["metadata"]["annotations"]["pv.kubernetes.io/bind-completed"] = "yes"
    object["status"]["phase"] = "Bound"
    object["spec"] = json(
      """
      {'volumeName':'\(name)','claimRef':{'namespace':'n','name':'\(name)','uid':'1'},'local':{'path':'\(directory)'},
      'nodeAffinity':{'required':{'nodeSelectorTerms':[{'matchExpressions':[
      {'key':'zone','operator':'In','values':['\(name == "far" ? "there" : "here")']}]}]}}}
      """)
    switch name {
    case "unbound": (object["spec"]["volumeName"], object["status"]) = (.null, .null)
    case "taken": object["spec"]["claimRef"]["uid"] = "2"
    case "deleted": object["metadata"]["deletionTimestamp"] = "2026-11-23T12:00:00Z"
    case "block": object["spec"]["volumeMode"] = "Block"
    default: break
    }
    return object
  }

  @Test func `a claim must be bound, the pod's own, and usable on this node`() async throws {
    let (folder, log) = (TestFolder(), Logger(label: "test"))
    let listener = HTTPListener(address: "127.0.0.1", port: 0, tls: .untrusted()) {
      HTTPResponse(status: 200, fields: [:], body: .bytes(Self.object(at: $0.target.path, directory: folder.path).json))
    }
    let port = try await listener.bind()
    let configuration = """
      current-context: x
      contexts: [{name: x, context: {cluster: c, user: u}}]
      clusters: [{name: c, cluster: {server: "https://127.0.0.1:\(port)", insecure-skip-tls-verify: true}}]
      users: [{name: u, user: {}}]
      """
    let server = Task { try await listener.run() }
    defer { server.cancel() }
    let client = try APIClient(Kubeconfig(text: configuration, directory: ""), userAgent: "test")
    let api = KubePodAPI(
      client: client, recorder: EventRecorder(client: client, component: "kubelet", host: "here", log: log),
      services: Informer(.services, client: client, log: log), references: ReferencedObjects(client: client, log: log))
    let cases: [(claim: String, phase: String, end: String)] = [
      ("near", "Pending", "mounted"), ("far", "Running", "mounted"), ("deleted", "Running", "mounted"),
      ("far", "Pending", "NodeAffinity check failed for volume \"far\" : no matching NodeSelectorTerms"),
      ("deleted", "Pending", "PVC is being deleted"), ("unbound", "Pending", "is not bound"),
      ("taken", "Pending", "is not bound to this claim"), ("block", "Pending", "is specified in volumeMounts"),
      ("", "Pending", "(pod is not owner)"),
    ]
    for (claim, phase, end) in cases {
      let source = claim.isEmpty ? "'ephemeral':{}" : "'persistentVolumeClaim':{'claimName':'\(claim)'}"
      let pod = json(
        """
        {'metadata':{'name':'p','namespace':'n','uid':'u'},'status':{'phase':'\(phase)'},'spec':{'nodeName':'here',
        'containers':[{'name':'c','volumeMounts':[{'name':'v'}]}],'volumes':[{'name':'v',\(source)}]}}
        """)
      var found = "mounted"
      do { try await PodVolumes(paths: PodPaths(root: folder.path), api: api).prepare(PodManifest(pod)) } catch {
        found = "\(error)"
      }
      #expect(found.hasSuffix(end), "\(claim)")
    }
  }
}
