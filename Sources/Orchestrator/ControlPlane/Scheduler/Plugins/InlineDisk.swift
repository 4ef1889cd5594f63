import KubeAPI

/// A network disk that a pod names without a claim. Two pods on a node can't share it, unless both only read.
///
/// Only a kubelet mounts these types. Source: Kubernetes' plugin VolumeRestrictions.
struct InlineDisk {
  /// The fields that identify a disk, by volume type.
  private static let identities: KeyValuePairs<String, [String]> = [
    "iscsi": ["iqn"], "rbd": ["pool", "image"], "gcePersistentDisk": ["pdName"], "awsElasticBlockStore": ["volumeID"],
  ]

  private let identity: [Value]
  /// The monitors identify a Ceph cluster; empty for other types.
  private let monitors: [String]
  private let isShareable: Bool

  init?(_ volume: Value) {
    guard let (type, fields) = Self.identities.first(where: { volume.has($0.key) }) else { return nil }
    identity = [Value(type)] + fields.map { volume[type][$0] }
    monitors = volume[type]["monitors"].strings
    isShareable = volume[type]["readOnly"] == true && type != "awsElasticBlockStore"
  }

  static func all(of pod: PodView) -> [InlineDisk] { pod.object["spec"]["volumes"].elements.compactMap(Self.init) }

  func isTaken(by pod: PodView) -> Bool {
    Self.all(of: pod).contains { other in
      other.identity == identity && !(isShareable && other.isShareable)
        && (monitors.isEmpty || monitors.contains(where: other.monitors.contains))
    }
  }
}
