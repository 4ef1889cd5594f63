import MVCC
import Persistence
import Primitives

/// Identifies the history of a restored or imported cluster until its founders have agreed on an id (`ClusterHistory`).
///
/// Raft assumes that two logs are identical up to an entry with the same index and term. A restored state is at index 1
/// of term 1, like the first entry of most clusters, and the same flags give the same ids. So a member of the lost
/// cluster, or one restored from another backup, would pass Raft's check, and its log would be applied to the wrong
/// state.
///
/// Founders therefore show each other a hash of that state before they exchange a message. Clusters that began empty have
/// no mark. Nor do members that are added later need one: their ids are random, and they get their state from a leader.
public struct FoundingMark: Sendable, Equatable {
  /// The hash of the initial state. Never zero, because members send zero to mean that they have no mark.
  public let hash: UInt64
  public let founders: [NodeID]

  private static let magic: [UInt8] = Array("MFND".utf8)
  private static let version: UInt32 = 1
  /// Room for far more founders than a cluster has.
  private static let largestFile: UInt64 = 64 << 10

  public init(hash: UInt64, founders: [NodeID]) {
    self.hash = max(hash, 1)
    self.founders = founders
  }

  init(of view: StoreView, founders: [ClusterMember]) {
    var mixer = RandomSource(seed: UInt64(bitPattern: view.revision.rawValue))
    self.init(hash: view.stateHash ^ mixer.next(), founders: founders.map(\.id))
  }

  private static func path(in directory: String) -> String { directory + "/founding" }

  /// Writes the mark into a new data directory, durably. Blocks.
  func write(into directory: String, on fileSystem: any FileSystem) throws {
    var bytes = Self.magic
    bytes.append(littleEndian: Self.version)
    bytes.append(littleEndian: hash)
    for founder in founders { bytes.append(littleEndian: founder.rawValue) }
    bytes.append(littleEndian: bytes.withUnsafeBytes { CRC32C.checksum($0) })
    let path = Self.path(in: directory)
    try fileSystem.perform([
      .write(path: path, offset: 0, bytes: .array(bytes)), .syncData(path: path), .syncDirectory(path: directory),
    ])
  }

  /// The mark in a data directory; nil if there is none, or if `member` was added since, as after a repair. Blocks.
  ///
  /// - Throws: `PersistenceError` for a file that can't be read or is damaged.
  public static func read(
    from directory: String, member: NodeID, on fileSystem: any FileSystem
  ) throws -> FoundingMark? {
    let path = path(in: directory)
    guard let size = try fileSystem.size(path) else { return nil }
    let bytes = try fileSystem.read(path, at: 0, count: Int(min(size, largestFile)))
    guard let mark = try? bytes.withUnsafeBytes(decode) else {
      throw PersistenceError(
        .corrupt,
        "the file that identifies the initial state is damaged; copy it from another initial member, or delete it if "
          + "there is none", path: path)
    }
    return mark.founders.contains(member) ? mark : nil
  }

  private static func decode(_ bytes: UnsafeRawBufferPointer) throws -> FoundingMark? {
    var reader = ByteReader(bytes)
    guard try reader.readBytes(magic.count).elementsEqual(magic), try reader.read(UInt32.self) == version else {
      return nil
    }
    let hash: UInt64 = try reader.read()
    var founders: [NodeID] = []
    while reader.remaining > 4 { founders.append(NodeID(try reader.read())) }
    let checksum = CRC32C.checksum(UnsafeRawBufferPointer(rebasing: bytes[..<reader.offset]))
    return try reader.read(UInt32.self) == checksum ? FoundingMark(hash: hash, founders: founders) : nil
  }
}
