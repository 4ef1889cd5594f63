import KubeAPI
import Primitives

/// How a node wants to reach the others. Each node publishes this in an annotation, so both ends of a path decide alike.
public struct PathOptions: Hashable, Sendable {
  public enum Mode: String, CaseIterable, Sendable {
    case auto, routes, vxlan
    /// Plug-ins connect the pods. Such a node keeps no paths, and publishes no options.
    case cni
  }

  /// Whether VXLAN packets go to other nodes' external addresses. See ``ExternalPaths``.
  public enum ExternalUse: String, Sendable {
    case never, asked, kept
  }

  static let annotation: String = "martlet.io/pod-network"

  public var mode: Mode = .auto
  /// Linux's default, which flannel uses too: many firewalls have a rule for it already.
  public var vxlanPort: UInt16 = 8_472
  /// Whether the node sends and answers probes.
  public var probes: Bool = true
  /// Nil in the annotation of a release before 0.5, and in the settings of an agent without the flag.
  public var external: ExternalUse?

  public init() {}

  init?(annotation text: String) {
    guard let value = try? Value(json: text), let mode = Mode(rawValue: value["mode"].string ?? ""),
      let port = UInt16(exactly: value["vxlanPort"].int ?? -1)
    else { return nil }
    (self.mode, vxlanPort, probes) = (mode, port, value["probes"] == true)
    external = ExternalUse(rawValue: value["external"].string ?? "")
  }

  var text: String {
    let use: String = external.map { #","external":"\#($0.rawValue)""# } ?? ""
    return #"{"mode":"\#(mode.rawValue)","vxlanPort":\#(vxlanPort),"probes":\#(probes)\#(use)}"#
  }
}

/// The part of a Node that concerns the pod network.
public struct ClusterNode: Hashable, Sendable {
  var name: String
  /// The primary family first, here and in `addresses`.
  var podCIDRs: [CIDR]
  var addresses: [IPAddress]
  var externalAddresses: [IPAddress]
  /// Nil for a node of a release that knows only routes, or with another kubelet.
  var options: PathOptions?
  var isReady: Bool = true
  /// By a label that a worker can't set.
  var isControlPlane: Bool = false
  /// In RFC 3339, which sorts by time.
  var created: String = ""
  /// The nodes that this node, as their witness, reports as unreachable. See ``Witnesses``.
  var unreachable: [String] = []

  public init(
    name: String, podCIDRs: [CIDR], addresses: [IPAddress], externalAddresses: [IPAddress], options: PathOptions?
  ) {
    (self.name, self.podCIDRs, self.addresses) = (name, podCIDRs, addresses)
    (self.externalAddresses, self.options) = (externalAddresses, options)
  }

  init(_ node: Value) {
    func listed(_ type: String) -> [IPAddress] {
      node["status"]["addresses"].elements.filter { $0["type"].string == type }
        .compactMap { IPAddress($0["address"].string ?? "") }
    }
    let annotations = node["metadata"]["annotations"]
    self.init(
      name: NodeView(node).name, podCIDRs: CIDR.allAssigned(to: node), addresses: listed("InternalIP"),
      externalAddresses: listed("ExternalIP"),
      options: annotations[PathOptions.annotation].string.flatMap { PathOptions(annotation: $0) })
    isReady = NodeView(node).isReady
    isControlPlane = NodeView(node).isControlPlane
    created = node["metadata"]["creationTimestamp"].string ?? ""
    unreachable = NodeView(node).unreachableNodes
  }

  /// The MAC address of its VXLAN link. A cluster's pod CIDRs differ within 32 adjacent bits, so folding keeps them apart.
  var tunnelHardwareAddress: [UInt8] {
    var folded: [UInt8] = [0x0A, 0x5B, 0, 0, 0, 0]
    for (index, byte) in (podCIDRs.first?.first.bytes ?? []).enumerated() { folded[2 + index % 4] ^= byte }
    return folded
  }
}
