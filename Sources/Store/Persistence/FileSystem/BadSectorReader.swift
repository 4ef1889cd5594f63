import Synchronization

/// A file system whose reads return zeros from the first unreadable block on, and which records those blocks.
///
/// Recovery reads whole segments and spares, and needs only a part of them. Where it needs an unreadable block, it
/// finds the zeros as it finds any other damage.
final class BadSectorReader: FileSystem {
  private static let blockBytes: Int = 4096

  private let base: any FileSystem
  private let found: Mutex<[PersistenceError]> = Mutex([])

  init(_ base: any FileSystem) { self.base = base }

  /// The first failed read of each file.
  var failures: [PersistenceError] { found.withLock { $0 } }

  func perform(_ operation: FileOperation) throws(PersistenceError) -> FileAnswer {
    do { return try base.perform(operation) } catch {
      guard error.isBadSector, case .read(let path, let offset, let count) = operation else { throw error }
      found.withLock { if !$0.contains(where: { $0.path == path }) { $0.append(error) } }
      let size: UInt64 = try base.size(path) ?? 0
      return .bytes(readablePrefix(of: path, at: offset, count: min(count, Int(clamping: size - min(size, offset)))))
    }
  }

  /// Halves the reads until they fail no more. Each failure may take a real disk seconds.
  private func readablePrefix(of path: String, at offset: UInt64, count: Int) -> [UInt8] {
    var bytes: [UInt8] = []
    var step: Int = Self.blockBytes
    while step * 2 < count { step *= 2 }
    while step >= Self.blockBytes, bytes.count < count {
      bytes += (try? base.read(path, at: offset + UInt64(bytes.count), count: min(step, count - bytes.count))) ?? []
      step /= 2
    }
    return bytes + repeatElement(0, count: count - bytes.count)
  }
}
