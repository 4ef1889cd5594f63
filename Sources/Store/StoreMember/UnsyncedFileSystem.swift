import Persistence

/// A disk that is never waited for: `--unsafe-no-fsync`.
struct UnsyncedFileSystem: FileSystem {
  let base: any FileSystem

  func perform(_ operation: FileOperation) throws(PersistenceError) -> FileAnswer {
    switch operation {
    case .syncData, .syncDirectory: return .done
    case .writeEnd(let path, let offset, let bytes), .writeUncached(let path, let offset, let bytes):
      return try base.perform(.write(path: path, offset: offset, bytes: bytes))
    case .allocate(let path, let size, _):
      _ = try base.perform(.truncate(path: path, size: 0))
      return try base.perform(.truncate(path: path, size: size))
    default: return try base.perform(operation)
    }
  }
}
