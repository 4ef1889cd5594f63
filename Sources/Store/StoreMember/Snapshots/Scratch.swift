import Foundation
import Linux
import MVCC
import Persistence
import Primitives
import Replica
import SnapshotStorage

/// The temporary folder and the memory with which a command rebuilds a store's state.
public struct Scratch: Sendable {
  private let folder: StagingFolder
  private let budget: MemoryBudget?
  /// Whether a running store may share the disk, whose end is then left alone.
  private let sparesDisk: Bool

  public var path: String { folder.path }

  /// - Parameters:
  ///   - directory: the folder is made in this directory or its parent if possible, since the system's temporary
  ///     directory may be in memory.
  ///   - memoryBytes: nil for the limit of the process.
  public init(near directory: String?, memoryBytes: Int? = nil, sparesDisk: Bool = true) throws {
    let places: [String] = directory.map { [$0, URL(filePath: $0).deletingLastPathComponent().path] } ?? []
    folder = try StagingFolder(
      in: places.first { access($0, W_OK) == 0 } ?? FileManager.default.temporaryDirectory.path)
    budget = memoryBytes.map(MemoryBudget.init(bytes:)) ?? MemoryLimit.ofThisProcess?.budget
    self.sparesDisk = sparesDisk
  }

  public func remove() { folder.remove() }

  /// Ends the message of `checkRoom`.
  static let remedy: String = "give --scratch-dir on another disk"

  public func checkRoom(for bytes: Int = 0) throws {
    guard sparesDisk else { return }
    do { try ArchiveFolder.checkRoom(for: bytes, at: path) } catch {
      throw StartFailure("\(error); \(Self.remedy)").caused(by: error)
    }
  }

  /// Calls `body` with what a state is built within, and with a check of the room that its values take. Blocks.
  public func withMemory<Outcome>(_ body: (StoreMemory?, _ checkRoom: @escaping () throws -> Void) throws -> Outcome)
    throws -> Outcome
  {
    let values: String = "\(path)/values-\(UUID().uuidString)"
    defer { try? Disk.removeTree(values) }
    return try body(SnapshotRestore.memory(budget, in: values, fileSystem: LinuxFileSystem())) {
      if Disk.usage(of: values) > 1 << 20 { try checkRoom() }
    }
  }

  /// Calls `body` with the state in a snapshot of any kind. Blocks.
  public func read<Outcome>(snapshot path: String, _ body: (Store) throws -> Outcome) throws -> Outcome {
    try withMemory { memory, _ in
      let store: Store
      do { store = try SnapshotRestore.load(path, within: memory, fileSystem: LinuxFileSystem()) } catch {
        throw StartFailure("cannot read \(path)", cause: error)
      }
      return try body(store)
    }
  }
}
