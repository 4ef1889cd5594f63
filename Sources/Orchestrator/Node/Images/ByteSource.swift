import Compression
import Glibc
import Linux

/// Bytes that come piece by piece: a file, or the inflated content of another source.
protocol ByteSource: ~Copyable {
  /// The next piece, of any size but zero; empty at the end.
  mutating func next() throws -> [UInt8]
}

/// A file, hashed while it is read.
struct FileSource: ByteSource, ~Copyable {
  private let file: Descriptor
  private var hasher: Digest.Hasher
  /// How much has been read, in bytes.
  private(set) var count: Int64 = 0

  static let pieceBytes = 128 << 10

  init(_ path: String) throws(SystemError) {
    file = try Descriptor(opening: path, O_RDONLY)
    // No default value: after a throw, Swift 6.2 would destroy that twice.
    hasher = Digest.Hasher()
  }

  mutating func next() throws -> [UInt8] {
    let bytes = try file.read(upTo: Self.pieceBytes)
    bytes.withUnsafeBytes { hasher.update($0) }
    count += Int64(bytes.count)
    return bytes
  }

  /// The digest of what was read so far.
  var digest: Digest { hasher.finish() }
}

/// Decompresses gzip and zstd, or passes other content through: the first bytes tell.
///
/// Members that follow one another are one stream, as `gzip` itself reads them. The inflated content is
/// hashed, because an image's `diff_ids` are digests of it.
struct InflatingSource: ByteSource, ~Copyable {
  private var base: FileSource
  private var mode = Mode.unknown
  private var input: ArraySlice<UInt8> = []
  private var isInputAtEnd = false
  private var hasher = Digest.Hasher()
  /// How much has come out, in bytes.
  private(set) var count: Int64 = 0

  private enum Mode {
    case unknown
    case plain
    case gzip(Inflater, isBetweenMembers: Bool)
    case zstd(ZstdDecoder)
  }

  static let pieceBytes = 256 << 10

  init(_ base: consuming FileSource) { self.base = base }

  /// The digest of the inflated content so far.
  var digest: Digest { hasher.finish() }

  mutating func next() throws -> [UInt8] {
    if case .unknown = mode { try start() }
    let piece: [UInt8]
    switch mode {
    case .unknown, .plain:
      if !input.isEmpty {
        piece = Array(input)
        input = []
      } else {
        piece = try base.next()
      }
    case .gzip(let inflater, _):
      piece = try inflatePiece(inflater)
    case .zstd(let decoder):
      piece = try decodePiece(decoder)
    }
    piece.withUnsafeBytes { hasher.update($0) }
    count += Int64(piece.count)
    return piece
  }

  private mutating func start() throws {
    while input.count < 4 {
      let piece = try base.next()
      if piece.isEmpty { break }
      input += piece
    }
    if ZstdDecoder.recognizes(input) {
      guard let decoder = ZstdDecoder() else { throw ImageError(.system, "libzstd could not be initialized") }
      mode = .zstd(decoder)
      return
    }
    guard input.starts(with: [0x1F, 0x8B]) else {
      mode = .plain
      return
    }
    guard let inflater = Inflater(.gzip) else { throw ImageError(.system, "zlib could not be initialized") }
    mode = .gzip(inflater, isBetweenMembers: false)
  }

  private mutating func refill() throws {
    guard input.isEmpty, !isInputAtEnd else { return }
    input = try base.next()[...]
    isInputAtEnd = input.isEmpty
  }

  private mutating func decodePiece(_ decoder: ZstdDecoder) throws -> [UInt8] {
    while true {
      try refill()
      if isInputAtEnd, decoder.isBetweenFrames { return [] }
      let piece = try decoder.decode(&input, limit: Self.pieceBytes)
      if !piece.isEmpty { return piece }
      if isInputAtEnd { throw ImageError(.corrupt, "zstd: the stream is truncated") }
    }
  }

  private mutating func inflatePiece(_ inflater: Inflater) throws -> [UInt8] {
    while true {
      try refill()
      if case .gzip(_, let isBetweenMembers) = mode, isBetweenMembers {
        if isInputAtEnd { return [] }
        // Only zeros may follow the last member (tape padding).
        input = input.drop { $0 == 0 }
        if input.isEmpty { continue }
        inflater.reset()
      }
      if isInputAtEnd { throw ImageError(.corrupt, "gzip: the stream is truncated") }
      guard let (piece, isEnd) = inflater.inflate(&input, limit: Self.pieceBytes) else {
        throw ImageError(.corrupt, "gzip: damaged data")
      }
      mode = .gzip(inflater, isBetweenMembers: isEnd)
      if !piece.isEmpty { return piece }
    }
  }
}
