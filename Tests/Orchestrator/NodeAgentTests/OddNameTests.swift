import ClusterDNS
import Foundation
import HTTPServer
import KubeAPI
import KubeClient
import Linux
import Netfilter
import Primitives
import Testing

@testable import Containers
@testable import Images
@testable import NodeAgent
@testable import ServiceProxy
@testable import VolumeMounts

/// Follows what the API accepts to where it is used. A conversion that traps ends the test run. `SEED` picks other names.
@Suite("Odd names and boundary numbers") struct OddNameTests {
  private var odd = OddValues(
    random: RandomSource(seed: ProcessInfo.processInfo.environment["SEED"].flatMap { UInt64($0) } ?? 1))

  @Test mutating func `a name reaches the server as one segment, or nothing is sent`() throws {
    for name in odd.texts(pairs: 200) {
      let isImpossible = ["", ".", ".."].contains(name) || name.utf8.contains { "/%".utf8.contains($0) }
      for place in [1, 2, 4, 5, 6, 7] where place != 1 || !name.isEmpty {
        var parts = ["apis", "g", "v", "namespaces", "n", "things", "a", "status"]
        parts[place] = name
        let kind = GroupVersionKind(group: parts[1], version: parts[2], kind: name)
        let sent = try? ResourceType(kind, plural: parts[5], isNamespaced: true)
          .url(namespace: parts[4], name: parts[6], subresource: parts[7]).target([("q", name)])
        #expect((sent == nil) == isImpossible, "\(parts)")
        guard let sent else { continue }
        #expect(PercentEncoding.encodeForbidden(in: sent) == sent)
        #expect(RequestTarget(sent)?.segments == parts && RequestTarget(sent)?.query.map(\.value) == [name])
      }
      let probe = HandlerRunner.requestTarget("\(name)?\(name)")
      #expect(PercentEncoding.encodeForbidden(in: probe) == probe)
    }
  }

  @Test mutating func `a name is one value of a selector`() throws {
    for name in odd.texts(pairs: 200) {
      #expect(try FieldSelector(FieldSelector.text(name: name) + ",a=b").requirements.map(\.value) == [name, "b"])
      // Label selectors have no escapes, so they must refuse what they can't write.
      guard let labels = try? LabelSelector(object: ["matchLabels": ["a": Value(name)]]) else { continue }
      #expect(try LabelSelector(labels.description) == labels)
    }
  }

  @Test mutating func `a pod writes only inside its volumes`() async throws {
    let pods = try odd.accepted(
      """
      {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": {
        "securityContext": {"runAsUser": 1, "fsGroup": 1, "supplementalGroups": [1]}, "terminationGracePeriodSeconds": 1,
        "volumes": [{"name": "scratch", "emptyDir": {}},
          {"name": "map", "configMap": {"name": "m", "items": [{"key": "a", "path": "d/a", "mode": 256}]}}],
        "containers": [{"name": "c", "image": "i", "resources": {"limits": {"cpu": "1", "memory": "1Gi"}},
          "env": [{"name": "PART", "value": "a"},
            {"name": "N", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu", "divisor": "1m"}}}],
          "volumeMounts": [{"name": "map", "mountPath": "/map"},
            {"name": "scratch", "mountPath": "/map/in", "subPath": "b"},
            {"name": "scratch", "mountPath": "/part", "subPathExpr": "$(PART)"}]}]}}
      """)
    let digest = try #require(Digest("sha256:" + String(repeating: "0", count: 64)))
    let image = Image(id: digest, manifest: digest, names: [], layers: [], size: 0, configuration: .init())
    for object in pods {
      let top = NSTemporaryDirectory() + "martlet-odd-\(UUID().uuidString)"
      defer { try? Disk.removeTree(top) }
      let (pod, api, paths) = (PodManifest(object), ScriptedAPI(object), PodPaths(root: top))
      api.state.withLock { $0.configMaps["m"] = ["data": ["a": "1"]] }
      for name in ["map", "scratch"] { try Disk.makeDirectories(paths.volume("u", name)) }
      try #require(symlink(top, paths.volume("u", "scratch") + "/out") == 0)
      do {
        try await PodVolumes(paths: paths, api: api).prepare(pod)
        let preparation = ContainerPreparation(paths: paths, api: api)
        let variables = try await preparation.variables(pod, pod.containers[0], addresses: [], podAddresses: [])
        let made = try await preparation.configuration(
          pod, pod.containers[0], image: image, attempt: 0, backOffStep: 0, environment: variables)
        for mount in made.mounts where !mount.part.isEmpty {
          _ = try VolumePart(volume: mount.source, path: mount.part, place: "").open()
        }
      } catch {
        #expect(object != pods[0], "\(error)")
      }
      let found = [top, paths.pods, paths.pod("u"), paths.volumes("u")].map { Disk.names(in: $0) }
      #expect(found == [["pods"], ["u"], ["volumes"], ["map", "scratch"]], "\(object["spec"])")
    }
  }

  @Test func `each key becomes a file, whatever the others are called`() throws {
    let top = NSTemporaryDirectory() + "martlet-odd-\(UUID().uuidString)"
    defer { try? Disk.removeTree(top) }
    let names = (0..<20).flatMap { ["\($0)", "\($0).new"] } + [String(repeating: "a", count: 253), "d/\u{301}"]
    var files = PodVolumes.Files()
    for name in names { try files.add(name, Array(name.utf8), 0o644) }
    try PodVolumes(paths: PodPaths(root: top), api: ScriptedAPI([:])).publish(files, to: top, group: nil)
    for name in names { #expect(try Disk.read("\(top)/\(name)") == Array(name.utf8)) }
  }

  @Test mutating func `a volume adds no flag to mount, and stays read-only`() throws {
    let volumes = try odd.accepted(
      """
      {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "v"}, "spec": {"capacity": {"storage": "1"},
        "accessModes": ["ReadOnlyMany"], "mountOptions": ["hard"], "nfs": {"server": "s", "path": "/e", "readOnly": true}}}
      """)
    for volume in volumes {
      let request = try #require(MountRequest(pod: ["metadata": ["uid": "u"]], volume: [:], persistentVolume: volume))
      let target = MountRecord(request, root: "/k").target
      #expect(target.parentPath == "/k/pods/u/volumes/kubernetes.io~nfs" && !target.mayClimbPath)
      #expect(PodVolumes.restrictions(among: request.mountOptions.map { "nosuid," + $0 }) == ["nosuid"])
      guard let arguments = try? NFSMount.arguments(request, target: target) else {
        #expect(volume != volumes[0])
        continue
      }
      #expect(arguments.count == 6 && arguments[4].utf8.first != UInt8(ascii: "-"))
      #expect(arguments[3].split(atByte: ",").last == "ro" && !arguments.joined().utf8.contains(0))
    }
  }

  @Test mutating func `a pod adds no line to hosts, resolv.conf or the host ports' rules`() throws {
    let pods = try odd.accepted(
      """
      {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": {
        "hostAliases": [{"ip": "192.0.2.1", "hostnames": ["h"]}],
        "dnsConfig": {"nameservers": ["192.0.2.1"], "searches": ["s"], "options": [{"name": "n", "value": "1"}]},
        "containers": [{"name": "c", "image": "i", "ports": [{"containerPort": 1, "hostPort": 1, "hostIP": "192.0.2.1"}]}]}}
      """)
    let address = try #require(IPAddress("10.244.1.2"))
    for pod in pods {
      let resolver = ResolverConfiguration.ofPod(
        pod["spec"], namespace: "shop", node: ResolverConfiguration(""), cluster: nil)
      #expect(resolver.escapingControls.text.split(atByte: "\n").count == 3)
      var sandbox = SandboxConfiguration(name: "p", namespace: "shop", uid: "u")
      let alias = pod["spec"]["hostAliases"][0]
      sandbox.network = .host
      sandbox.hostAliases = [.init(address: alias["ip"].string ?? "", names: alias["hostnames"].strings)]
      #expect(HostsFile.content(sandbox, address: nil, node: []).split(separator: UInt8(ascii: "\n")).count == 3)
      check(HostPortTable.script([([address], HostPort.wanted(PodManifest(pod)))], bridge: "b"))
    }
  }

  @Test mutating func `a service adds no command to the proxy's rules`() throws {
    let services = try odd.accepted(
      """
      {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "s"}, "spec": {"type": "LoadBalancer",
        "clusterIP": "10.96.0.9", "externalIPs": ["192.0.2.1"], "loadBalancerSourceRanges": ["192.0.2.0/24"],
        "sessionAffinity": "ClientIP", "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 1}},
        "ports": [{"name": "p", "protocol": "TCP", "port": 1, "targetPort": 1, "nodePort": 30000}]}}
      """)
    let slices = try odd.accepted(
      """
      {"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": {"name": "s"}, "addressType": "IPv4",
        "ports": [{"name": "p", "port": 1}], "endpoints": [{"addresses": ["10.244.1.2"], "nodeName": "n", "zone": "z"}]}
      """)
    let scripts = (services.map { ($0, slices[0]) } + slices.map { (services[0], $0) }).map { service, slice in
      var service = service
      service["status"] = ["loadBalancer": ["ingress": [["ip": "192.0.2.2"]]]]
      return NftScript.change(from: RuleSet(), to: RuleSet(RuleSet.compile(service, [slice], for: .init(name: "n"))))
    }
    #expect(scripts[0].contains("dnat to 10.244.1.2:1"))
    scripts.forEach(check)
  }

  @Test mutating func `a policy adds no command to the node's rules`() throws {
    let policies = try odd.accepted(
      """
      {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "p"}, "spec": {"podSelector": {},
        "egress": [{"ports": [{"port": 1, "endPort": 65535}, {"port": "http"}], "to": [
          {"podSelector": {"matchLabels": {"a": "b"}}}, {"ipBlock": {"cidr": "192.0.2.0/24", "except": ["192.0.2.0/25"]}}]}]}}
      """)
    let pod = try #require(
      PolicyPod(["metadata": ["namespace": "shop"], "spec": ["nodeName": "n"], "status": ["podIP": "10.244.1.2"]]))
    for policy in policies {
      var plan = PolicyPlan()
      plan.update(ObjectKey(policy), to: policy)
      plan.update(PolicyCompiler(pods: [pod], namespaces: [], node: "n", podCIDR: CIDR("10.244.1.0/24")))
      let script = PolicyScript.change(from: .init(v4: PolicyRules()), to: .init(v4: plan.rules()))
      #expect(script.contains("return comment"))
      check(script)
    }
  }

  /// nft refuses a whole program for one bad token, which would freeze the rules of all namespaces.
  private func check(_ script: String) {
    for line in script.split(atByte: "\n") {
      #expect(line.utf8.allSatisfy { (0x20..<0x7F).contains($0) && !"#\\".utf8.contains($0) }, "\(line)")
      for (index, part) in line.split(atByte: "\"").enumerated() {
        // Every second part is a comment, where a valid name may look like a bad number.
        guard index.isMultiple(of: 2) else {
          #expect(part.utf8.count <= 128)
          continue
        }
        let numbers = part.split { " ,:".contains($0) }.compactMap { Int64($0) }
        #expect(!part.contains("ruleset") && !part.contains("010.0.0.1"), "\(line)")
        #expect(numbers.allSatisfy { (-1_000...65_535).contains($0) }, "\(line)")
      }
    }
  }
}
