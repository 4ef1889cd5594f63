import Persistence
import Primitives

/// The files in a member's data directory that concern its history. Earlier releases ignore them. Every method blocks.
public struct HistoryFiles: Sendable {
  /// Why a member refuses to start, and the history that it has given way to.
  public struct StandDown: Sendable, Equatable {
    public let successor: UInt64
    public let reason: String
  }

  /// The file that exists while the member has stood down.
  public static let standDownName: String = "stood-down"
  private static let historyName: String = "history"
  private static let salvageName: String = "salvaged"
  private static let bumpName: String = "pending-bump"
  private static let layout: ChecksummedRecord = ChecksummedRecord(magic: "MHIS", version: 1)
  /// Several times the size of a history with full lists.
  private static let largestFile: Int = 16 << 10

  private let directory: String
  private let fileSystem: any FileSystem

  public init(in directory: String, on fileSystem: any FileSystem) {
    (self.directory, self.fileSystem) = (directory, fileSystem)
  }

  private func read(_ name: String) throws(PersistenceError) -> [UInt8]? {
    guard try fileSystem.size("\(directory)/\(name)") != nil else { return nil }
    return try fileSystem.read("\(directory)/\(name)", at: 0, count: Self.largestFile)
  }

  private func remove(_ name: String) throws(PersistenceError) {
    guard try fileSystem.size("\(directory)/\(name)") != nil else { return }
    try fileSystem.perform([.remove(path: "\(directory)/\(name)"), .syncDirectory(path: directory)])
  }

  /// Removes all of them, for a directory that a new member takes over.
  func removeAll() throws(PersistenceError) {
    for name in [Self.historyName, Self.salvageName, Self.standDownName, Self.bumpName] { try remove(name) }
  }

  // MARK: The history

  /// The saved history and its member; nil if only an earlier release has run here.
  public func load() throws(PersistenceError) -> (identity: ClusterIdentity, history: ClusterHistory)? {
    guard let bytes = try read(Self.historyName) else { return nil }
    let content: (identity: ClusterIdentity, history: ClusterHistory)? = Self.layout.decode(bytes) { reader in
      let identity: ClusterIdentity = ClusterIdentity(cluster: try reader.read(), member: NodeID(try reader.read()))
      return (identity, try ClusterHistory(from: &reader))
    }
    guard let content else {
      throw PersistenceError(.corrupt, "the file is damaged", path: "\(directory)/\(Self.historyName)")
    }
    return content
  }

  /// The saved history, unless it is left from another member.
  public func load(of identity: ClusterIdentity) throws(PersistenceError) -> ClusterHistory? {
    try load().flatMap { $0.identity == identity ? $0.history : nil }
  }

  public func save(_ history: ClusterHistory, of identity: ClusterIdentity) throws(PersistenceError) {
    let bytes: [UInt8] = Self.layout.encode { bytes in
      bytes.append(littleEndian: identity.cluster)
      bytes.append(littleEndian: identity.member.rawValue)
      history.encode(into: &bytes)
    }
    try fileSystem.replace(Self.historyName, in: directory, with: bytes)
  }

  /// Keeps a stopped member from ever giving way to the history `successor`.
  public func outlive(_ successor: UInt64) throws(PersistenceError) {
    guard var saved = try load() else { return }
    saved.history.outlive(successor)
    try save(saved.history, of: saved.identity)
  }

  // MARK: Standing down

  /// The file's existence decides, so that no damage to its text lets the member start.
  public func standDown() throws(PersistenceError) -> StandDown? {
    guard let bytes = try read(Self.standDownName) else { return nil }
    let lines: [Substring] = String(decoding: bytes, as: UTF8.self).split(separator: "\n")
    return StandDown(
      successor: lines.first.flatMap { UInt64($0, radix: 16) } ?? 0, reason: lines.dropFirst().joined(separator: " "))
  }

  public func standDown(to successor: UInt64, because reason: String) throws(PersistenceError) {
    try fileSystem.replace(Self.standDownName, in: directory, with: Array("\(successor.historyText)\n\(reason)\n".utf8))
  }

  /// Lets a member start again, which then never gives way to the same history.
  ///
  /// - Returns: false if the member has not stood down.
  @discardableResult
  public func reinstate() throws(PersistenceError) -> Bool {
    guard let mark = try standDown() else { return false }
    try outlive(mark.successor)
    try remove(Self.standDownName)
    return true
  }

  // MARK: Bumps

  public func pendingBump() throws(PersistenceError) -> PendingBump? {
    try read(Self.bumpName).map { PendingBump(text: String(decoding: $0, as: UTF8.self)) }
  }

  /// Call this before the new history can serve.
  public func begin(_ bump: PendingBump) throws(PersistenceError) {
    try fileSystem.replace(Self.bumpName, in: directory, with: Array(bump.text.utf8))
  }

  public func endBump() throws(PersistenceError) { try remove(Self.bumpName) }

  // MARK: Salvages

  /// Whether an operator has given up entries of the log, and the member has yet to settle that.
  public func isSalvaged() throws(PersistenceError) -> Bool {
    try fileSystem.size("\(directory)/\(Self.salvageName)") != nil
  }

  /// Call this before the log is cut.
  public func beginSalvage() throws(PersistenceError) {
    try fileSystem.replace(Self.salvageName, in: directory, with: Array("The log has lost entries.\n".utf8))
  }

  public func endSalvage() throws(PersistenceError) { try remove(Self.salvageName) }

  /// Saves a history that the member begins alone, which settles a salvage and a standing down.
  func begin(_ history: ClusterHistory, of identity: ClusterIdentity) throws(PersistenceError) {
    try save(history, of: identity)
    for name in [Self.salvageName, Self.standDownName] { try remove(name) }
  }
}

extension ClusterHistory {
  /// The history of the member whose data directory this is; nil if only an earlier release has run there. Blocks.
  public static func read(from directory: String, on fileSystem: any FileSystem) throws -> ClusterHistory? {
    try HistoryFiles(in: directory, on: fileSystem).load()?.history
  }
}
