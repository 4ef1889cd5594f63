import KubeAPI
import Primitives
import Testing

@testable import Containers

@Suite("CNI configurations and results") struct CNIConfigurationTests {
  @Test(arguments: [
    "null", #"{"name":"n"}"#, #"{"type":"a"}"#, #"{"name":"n","type":"../a"}"#, #"{"name":"n","plugins":[{}]}"#,
    #"{"name":"n","type":"a","cniVersion":"9.0.0"}"#,
  ])
  func `an unusable configuration is refused`(text: String) {
    #expect(throws: RuntimeError.self) { try CNIConfiguration(Value(json: text)) }
  }

  @Test func `flannel needs the plug-ins that it calls`() throws {
    let network = try CNIConfiguration(["name": "n", "plugins": [["type": "flannel"], ["type": "sh"]]])
    #expect(network.missingPlugins(in: ["/absent"])?.hasSuffix("/absent: bridge, flannel, host-local, sh") == true)
    #expect(try CNIConfiguration(["name": "n", "type": "sh"]).missingPlugins(in: ["/absent", "/bin"]) == nil)
  }

  @Test func `a plug-in gets the newest common version and only its own capabilities`() throws {
    let plugins: Value = [["type": "a"], ["type": "b", "capabilities": ["dns": true, "cgroupPath": false]]]
    let network = try CNIConfiguration([
      "name": "n", "cniVersion": "0.4.0", "cniVersions": ["1.0.0", "9.0.0"], "plugins": plugins,
    ])
    var pod = SandboxConfiguration(name: "p", namespace: "n", uid: "u")
    pod.resolverConfiguration = "search a b\n"
    let given = try network.capabilities(of: pod, cgroupPath: "/p", podCIDRs: [])
    let inputs = network.plugins.map { network.input(of: $0, capabilities: given, previous: .null) }
    let (first, second): (Value, Value) = (
      ["type": "a", "name": "n", "cniVersion": "1.0.0"], ["searches": ["a", "b"]]
    )
    #expect(inputs[0] == first)
    #expect(inputs[1]["runtimeConfig"] == ["dns": second])
    pod.annotations["kubernetes.io/egress-bandwidth"] = "fast"
    #expect(throws: RuntimeError.self) { try network.capabilities(of: pod, cgroupPath: "/p", podCIDRs: []) }
  }

  @Test(arguments: [
    #"{"ip4":{"ip":"10.0.0.2/24"},"ip6":{"ip":"fd00::2/64"}}"#,
    #"{"ips":[{"address":"fd00::2/64"},{"address":"10.0.0.2/24"},{"address":"10.0.0.3/24"}]}"#,
    #"{"interfaces":[{"name":"net1"},{"name":"eth0"}],"ips":[{"address":"10.0.0.1/24","interface":0},"#
      + #"{"address":"10.0.0.2/24","interface":1},{"address":"fd00::2/64","interface":-1}]}"#,
  ])
  func `the pod has one address of each family`(text: String) throws {
    let result = try Value(json: text)
    #expect(CNIConfiguration.addresses(in: result, isV6Primary: false).map(\.description) == ["10.0.0.2", "fd00::2"])
    #expect(CNIConfiguration.addresses(in: result, isV6Primary: true).map(\.description) == ["fd00::2", "10.0.0.2"])
  }
}
