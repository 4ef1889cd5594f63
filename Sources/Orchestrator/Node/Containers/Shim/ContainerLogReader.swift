import Glibc
import KubeAPI
import Linux

/// What of a container's log is wanted.
public struct LogOptions: Sendable, Equatable {
  public var follow = false
  /// The log of the attempt before.
  public var previous = false
  public var timestamps = false
  public var tailLines: Int?
  public var since: Timestamp?
  /// Bytes of output; nil for no limit.
  public var limitBytes: Int?

  public init() {}
}

/// Reads a log in the CRI's format (``ContainerLog``) and gives what the container printed.
///
/// A pull parser: the file is read in pieces, each piece gives output. Following is the caller's: at the
/// end of the file it asks again later. Lines that are not in the format are passed over.
public struct ContainerLogReader: ~Copyable {
  private var file: Descriptor
  private let path: String
  private let options: LogOptions
  /// Bytes of the file after the last whole record.
  private var rest: [UInt8] = []
  private var bytesLeft: Int
  /// Of a tail that isn't followed: what comes after it was opened doesn't belong to it.
  private var linesLeft: Int
  /// The next record continues a line, so it gets no time of its own.
  private var isInsideLine = false

  static let pieceBytes = 64 << 10
  /// A record longer than this is not ours, and is cut.
  private static let recordBytes = ContainerLog.lineBytes + 128

  public init(_ path: String, _ options: LogOptions) throws(SystemError) {
    let file = try Descriptor(opening: path, O_RDONLY | O_NOFOLLOW)
    if let lines = options.tailLines { try Self.seekToTail(lines, of: file) }
    self.init(path, options, file: file)
  }

  private init(_ path: String, _ options: LogOptions, file: consuming Descriptor) {
    self.file = file
    self.path = path
    self.options = options
    bytesLeft = options.limitBytes ?? .max
    linesLeft = options.follow ? .max : options.tailLines ?? .max
  }

  /// Whether all that was asked for has been read.
  public var isExhausted: Bool { bytesLeft <= 0 || linesLeft <= 0 }

  /// The next piece of output: nil at the present end of the file, possibly empty before.
  public mutating func next() throws(SystemError) -> [UInt8]? {
    let piece = try file.read(upTo: Self.pieceBytes)
    if piece.isEmpty {
      guard let fresh = successor() else { return nil }
      // What came between the last look and the change of files is still in the old one.
      let last = try file.read(upTo: Self.pieceBytes)
      if last.isEmpty { file = fresh }
      rest += last
    }
    rest += piece
    var output: [UInt8] = []
    var start = rest.startIndex
    while linesLeft > 0, let end = rest[start...].firstIndex(of: UInt8(ascii: "\n")) {
      append(rest[start..<end], to: &output)
      start = end + 1
    }
    rest.removeSubrange(..<start)
    if rest.count > Self.recordBytes { rest.removeAll() }
    if output.count > bytesLeft { output.removeLast(output.count - bytesLeft) }
    bytesLeft -= output.count
    return output
  }

  /// The file in which the log goes on, if the open one has been rotated. A slow reader may be several files behind.
  private func successor() -> Descriptor? {
    var (own, other): (stat, stat) = (stat(), stat())
    // The current file is opened before the old ones are listed, so that a rotation in between skips no file.
    guard let current = try? Descriptor(opening: path, O_RDONLY | O_NOFOLLOW), fstat(file.number, &own) == 0,
      fstat(current.number, &other) == 0, (other.st_dev, other.st_ino) != (own.st_dev, own.st_ino)
    else { return nil }
    let old: [(path: String, status: stat)] = ContainerLog.oldFiles(of: path).compactMap { path in
      stat(path, &other) == 0 ? (path, other) : nil
    }
    // If the open file has been deleted, the times show which of the others are newer.
    let next: Int? =
      old.firstIndex { $0.status.st_ino == own.st_ino }.map { $0 + 1 }
      ?? old.firstIndex {
        ($0.status.st_mtim.tv_sec, $0.status.st_mtim.tv_nsec) >= (own.st_mtim.tv_sec, own.st_mtim.tv_nsec)
      }
    for candidate in old.dropFirst(next ?? old.count) {
      if let opened = try? Descriptor(opening: candidate.path, O_RDONLY | O_NOFOLLOW) { return opened }
    }
    return current
  }

  /// `TIME STREAM TAG TEXT`
  private mutating func append(_ record: ArraySlice<UInt8>, to output: inout [UInt8]) {
    let space = UInt8(ascii: " ")
    guard let first = record.firstIndex(of: space),
      let second = record[(first + 1)...].firstIndex(of: space), second + 2 <= record.endIndex
    else { return }
    let isPartial = record[second + 1] == UInt8(ascii: "P")
    if !isPartial { linesLeft -= 1 }
    let text = second + 3 <= record.endIndex ? record[(second + 3)...] : []
    if let since = options.since {
      guard let time = try? Timestamp(String(decoding: record[..<first], as: UTF8.self)),
        time >= since
      else { return }
    }
    if options.timestamps, !isInsideLine { output += record[...first] }
    output += text
    if !isPartial { output.append(UInt8(ascii: "\n")) }
    isInsideLine = isPartial
  }

  /// Moves to the beginning of the last `lines` lines, reading backwards; pieces of one long line count
  /// as one.
  private static func seekToTail(
    _ lines: Int, of file: borrowing Descriptor
  ) throws(SystemError) {
    var end = lseek(file.number, 0, SEEK_END)
    guard end > 0 else { return }
    if lines == 0 { return }
    // The offset of each line's first record is found by reading forwards from ever earlier points; logs
    // are read backwards a piece at a time so that a short tail of a long log stays cheap.
    var starts: [off_t] = []
    var carried: [UInt8] = []
    let size = end
    while end > 0, starts.count <= lines {
      let begin = max(0, end - off_t(pieceBytes))
      var piece = [UInt8](repeating: 0, count: Int(end - begin))
      let count = pread(file.number, &piece, piece.count, begin)
      guard count == piece.count else { throw SystemError("read") }
      let bytes = piece + carried
      // Records that begin in this piece: after each newline, and at the file's start.
      var positions: [Int] = begin == 0 ? [0] : []
      for index in bytes.indices.dropLast() where bytes[index] == UInt8(ascii: "\n") {
        positions.append(index + 1)
      }
      for position in positions.reversed() where begin + off_t(position) < size {
        let recordEnd =
          bytes[position...].firstIndex(of: UInt8(ascii: "\n")) ?? bytes.endIndex
        // A whole record ends a line; the partial ones before it belong to it.
        if isWhole(bytes[position..<recordEnd]) || starts.isEmpty {
          starts.append(begin + off_t(position))
        } else {
          starts[starts.count - 1] = begin + off_t(position)
        }
        if starts.count > lines { break }
      }
      carried = Array(bytes[..<(positions.first ?? bytes.count)])
      end = begin
    }
    let target = starts.count >= lines ? starts[lines - 1] : 0
    lseek(file.number, target, SEEK_SET)
  }

  private static func isWhole(_ record: ArraySlice<UInt8>) -> Bool {
    let space = UInt8(ascii: " ")
    guard let first = record.firstIndex(of: space),
      let second = record[(first + 1)...].firstIndex(of: space), second + 1 < record.endIndex
    else { return true }
    return record[second + 1] != UInt8(ascii: "P")
  }
}
