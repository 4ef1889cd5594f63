import Glibc
import Images
import KubeAPI
import Linux
import Primitives

/// The CNI plug-in by which a daemon's sandboxes get Martlet's own network.
///
/// The standard `bridge` plug-in won't do: the service proxy and network policies rely on the links' names, MAC addresses
/// and routes. Nor can the agent connect a sandbox afterwards, as gVisor reads its interfaces at the start.
///
/// The plug-in has no state. The agent allocates the addresses, passes them in an annotation, and deletes the link.
public enum BridgePlugin {
  static let name: String = "martlet"
  static let annotation: String = "martlet.io/link"
  private static let capability: String = "io.kubernetes.cri.pod-annotations"

  /// The annotation's value.
  static func link(_ addresses: [IPAddress], on network: PodNetwork) -> String {
    let value: Value = [
      "bridge": Value(network.settings.bridge), "mtu": Value(network.mtu),
      "addresses": Value(addresses.map(\.description)), "gateways": Value(network.settings.blocks.map { "\($0[1])" }),
    ]
    return String(decoding: value.json, as: UTF8.self)
  }

  /// The files to install: first the plug-in's script, then the CNI configuration that refers to it.
  static func files(for daemon: CRIDaemon, shimCommand: [String]) -> [(path: String, content: [UInt8], mode: mode_t)] {
    let command = shimCommand.map { "'" + $0.replacing("'", with: #"'\''"#) + "'" }.joined(separator: " ")
    let script = """
      #!/bin/sh
      # Written by Martlet's node agent, and removed by 'martlet down'.
      case "$CNI_COMMAND" in
      ADD) exec \(command) --connect "$CNI_NETNS" ;;
      VERSION) echo '{"cniVersion":"0.4.0","supportedVersions":["0.4.0"]}' ;;
      esac

      """
    let plugin: Value = ["type": Value(name), "capabilities": [capability: true]]
    let list: Value = ["cniVersion": "0.4.0", "name": Value(name), "plugins": [plugin]]
    return [
      ("\(daemon.pluginDirectories[0])/\(name)", Array(script.utf8), 0o755),
      ("\(daemon.networkDirectory)/00-\(name).conflist", list.json, 0o644),
    ]
  }

  /// CNI's `ADD`, in a process of its own.
  ///
  /// - Returns: the exit code.
  public static func run(namespace: String) -> Int32 {
    var result: Value
    do {
      let text = try Disk.readJSON("/dev/stdin")["runtimeConfig"][capability][annotation].string
      guard let text, let id = getenv("CNI_CONTAINERID") else {
        throw RuntimeError(.network, "this network is only for pods that Martlet's node agent starts")
      }
      result = try connect(SandboxID(rawValue: String(cString: id)), namespace, try Value(json: Array(text.utf8)))
    } catch {
      result = ["code": 100, "msg": Value("\(error)")]
    }
    result["cniVersion"] = "0.4.0"
    print(String(decoding: result.json, as: UTF8.self))
    return result.has("code") ? 1 : 0
  }

  /// Blocks. Returns CNI's result.
  static func connect(_ id: SandboxID, _ namespace: String, _ link: Value) throws -> Value {
    let addresses = link["addresses"].strings.compactMap { IPAddress($0) }
    let gateways = link["gateways"].strings.compactMap { IPAddress($0) }
    guard let lowest = addresses.min(), let mtu = link["mtu"].int else {
      throw RuntimeError(.network, "the annotation \(annotation) is invalid")
    }
    let name = PodNetwork.linkName(id)
    var node = try RouteSocket()
    try PodNetwork.inNetwork(namespace) {
      // The netlink socket still belongs to the node's namespace. This thread's id identifies the pod's namespace.
      let thread = Disk.target(ofLink: "/proc/thread-self")?.split(separator: "/").last.flatMap { pid_t($0) }
      try node.createPair(
        name, peer: "eth0", peerHardwareAddress: PodNetwork.hardwareAddress(for: lowest),
        mtu: UInt32(clamping: mtu), inNamespaceOf: thread ?? -1)
    }
    try attach(name, to: link["bridge"].string ?? "")
    var result: Value = ["interfaces": [["name": "eth0", "sandbox": Value(namespace)]]]
    for (address, gateway) in zip(addresses, gateways) {
      try PodNetwork.inNetwork(namespace) { try PodNetwork.configureInterface(address, gateway: gateway) }
      result["ips"].append([
        "version": address.isV6 ? "6" : "4", "interface": 0, "address": Value("\(address)/\(address.bitWidth)"),
      ])
    }
    return result
  }

  static func attach(_ link: String, to bridge: String) throws {
    guard let index = RouteSocket.index(of: link), let master = RouteSocket.index(of: bridge) else {
      throw SystemError("attach \(link) to", bridge, number: ENODEV)
    }
    var socket = try RouteSocket()
    try socket.setUp(index, master: master)
    try socket.allowHairpin(index)
  }
}
