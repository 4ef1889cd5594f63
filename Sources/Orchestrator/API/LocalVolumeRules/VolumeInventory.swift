import KubeAPI

/// The local volumes whose directories a node has, in use or in its trash. The node keeps this in an annotation of its
/// Node, for `martlet status` and `martlet undelete`.
public struct VolumeInventory: Equatable, Sendable {
  public static let key: String = "martlet.io/local-volumes"
  /// More volumes than this are only counted.
  private static let mostNames: Int = 500
  /// A volume's name ends with a random UID, so its end identifies it.
  private static let nameCharacters: Int = 12

  /// Nil if there are too many.
  private let endings: [String]?
  public let trashCount: Int
  public let trashBytes: Int64

  public init(volumes: [String], trashCount: Int, trashBytes: Int64) {
    endings = volumes.count > Self.mostNames ? nil : volumes.map { String($0.suffix(Self.nameCharacters)) }.sorted()
    (self.trashCount, self.trashBytes) = (trashCount, trashBytes)
  }

  /// Nil for a node that has never had a volume, or whose release has no trash.
  public init?(of node: NodeView) {
    guard case let record = Self.record(of: node), record.object != nil else { return nil }
    endings = record.has("volumes") ? record["volumes"].strings : nil
    // The bounds keep a sum over all nodes from overflowing.
    trashCount = min(max(record["trashCount"].int ?? 0, 0), 1 << 20)
    trashBytes = min(max(record["trashBytes"].integer ?? 0, 0), 1 << 48)
  }

  private static func record(of node: NodeView) -> Value {
    node.annotations[key].string.flatMap { try? Value(json: Array($0.utf8)) } ?? .null
  }

  public var isEmpty: Bool { endings?.isEmpty == true }

  public func annotation(at time: Timestamp) -> String {
    var record: Value = ["time": Value(time), "trashCount": Value(trashCount), "trashBytes": Value(trashBytes)]
    if let endings { record["volumes"] = Value(endings) }
    return record.jsonString
  }

  /// Whether a node has a volume's directory; nil if its Node doesn't show that.
  public static func hasDirectory(of volume: VolumeView, on node: NodeView) -> Bool? {
    guard let inventory = VolumeInventory(of: node) else { return node.isReady ? false : nil }
    guard let endings = inventory.endings else { return nil }
    if endings.contains(String(volume.name.suffix(nameCharacters))) { return true }
    // A restore brings back a Node from before the volume.
    guard let time = record(of: node)["time"].timestamp, time >= volume.creationTime ?? time else { return nil }
    return false
  }
}
