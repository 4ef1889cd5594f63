import Foundation
import Primitives

/// Turns a stored snapshot, which arrives in pieces of any length, into the plain one.
///
/// With a key, only encrypted snapshots are accepted. Otherwise anyone with write access to the bucket could have a
/// forged cluster restored.
public struct SnapshotDecoder {
  private enum State {
    case header
    case plain
    case encrypted(SnapshotCipher)
  }

  private let key: SnapshotKey?
  private var state: State = .header
  /// The bytes received so far of the header or of the next chunk.
  private var pending: Data = Data()
  private var receivedBytes: Int = 0

  init(key: SnapshotKey?) { self.key = key }

  mutating func receive(_ piece: Data, emit: (Data) throws -> Void) throws {
    receivedBytes += piece.count
    var rest: Data = piece
    while !rest.isEmpty {
      switch state {
      case .plain: return try emit(rest)
      case .header:
        guard let header = take(SnapshotCipher.headerBytes, from: &rest) else { return }
        state = try state(after: header)
        if case .plain = state { try emit(header) }
      case .encrypted(var cipher):
        guard cipher.nextBytes > 0 else {
          throw StartFailure("it is damaged: it is longer than the \(cipher.sealedBytes) bytes that its header states")
        }
        guard let chunk = take(cipher.nextBytes + SnapshotCipher.tagBytes, from: &rest) else { return }
        try emit(cipher.open(chunk))
        state = .encrypted(cipher)
      }
    }
  }

  /// Throws if the snapshot was truncated. The emitted data is complete only if this returns normally.
  func finish() throws {
    switch state {
    case .header: throw StartFailure("it is truncated: it has only \(receivedBytes) bytes; use another snapshot")
    case .encrypted(let cipher) where cipher.nextBytes > 0:
      throw StartFailure(
        "it is truncated: it has \(receivedBytes) of \(cipher.sealedBytes) bytes; use another snapshot")
    case .plain, .encrypted: break
    }
  }

  private mutating func take(_ count: Int, from rest: inout Data) -> Data? {
    let part: Data = rest.prefix(count - pending.count)
    pending.append(part)
    rest = rest.dropFirst(part.count)
    guard pending.count == count else { return nil }
    defer { pending = Data() }
    return pending
  }

  private func state(after header: Data) throws -> State {
    switch (header.starts(with: SnapshotCipher.magic), key) {
    case (true, let key?): return .encrypted(try SnapshotCipher(key: key, header: Array(header)))
    case (false, nil): return .plain
    case (true, nil): throw StartFailure("it is encrypted: give its key as --etcd-s3-encryption-key-file")
    case (false, _?):
      throw StartFailure(
        "it is not encrypted, so anyone may have written it; if you trust it, give --etcd-s3-unencrypted instead of the key"
      )
    }
  }

  // MARK: Files

  public static func isEncrypted(_ path: String) -> Bool {
    (try? FileHandle(forReadingAtPath: path)?.read(upToCount: SnapshotCipher.magic.count)) == Data(SnapshotCipher.magic)
  }

  /// For a snapshot that another tool has fetched from the bucket.
  public static func decode(file path: String, key: SnapshotKey?, emit: (Data) throws -> Void) throws {
    let file: FileHandle = try FileHandle(forReadingFrom: URL(filePath: path))
    var decoder: SnapshotDecoder = SnapshotDecoder(key: key)
    while let piece = try file.read(upToCount: SnapshotCipher.chunkBytes), !piece.isEmpty {
      try decoder.receive(piece, emit: emit)
    }
    try decoder.finish()
  }
}
