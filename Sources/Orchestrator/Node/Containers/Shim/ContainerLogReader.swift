import Glibc
import KubeAPI
import KubeClient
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
/// end of the file it asks again later. Lines that are not in the format are passed over. The rotated files
/// that are kept count as the log's beginning, so a rotation hides nothing.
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
  /// The most of an unfinished record that is kept. containerd may be configured to write longer ones.
  private static let recordBytes = ContainerLog.lineBytes + 128

  public init(_ path: String, _ options: LogOptions) throws(SystemError) {
    self.init(path, options, file: try Self.openBeginning(path, options))
  }

  /// Opens the newest file that has all wanted lines at or after it, at the first of those lines.
  private static func openBeginning(_ path: String, _ options: LogOptions) throws(SystemError) -> Descriptor {
    var first: Descriptor? = nil
    var wanted: Int = options.tailLines ?? .max
    var (seen, info): (Set<ino_t>, stat) = ([], stat())
    for name: String in [path] + rotatedFiles(of: path).reversed() {
      let number: Int32 = open(name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC)
      if number < 0, errno == ENOENT { continue }
      guard number >= 0 else { throw SystemError("open", name) }
      let file: Descriptor = Descriptor(owning: number)
      // During a rotation one file has two names.
      guard fstat(number, &info) == 0, seen.insert(info.st_ino).inserted else { continue }
      if let since: Timestamp = options.since, seen.count > 1, info.st_mtim.tv_sec + 1 < since.secondsSinceEpoch {
        break
      }
      if options.tailLines != nil { wanted -= try seekToTail(wanted, of: file) }
      first = consume file
      if wanted <= 0 { break }
    }
    guard let found = first else { throw SystemError("open", path, number: ENOENT) }
    return found
  }

  /// Oldest first, without what other programs have put there, such as compressed copies.
  private static func rotatedFiles(of path: String) -> [String] {
    ContainerLog.oldFiles(of: path).filter { $0.dropFirst(path.count + 1).allSatisfy(\.isNumber) }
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
    if linesLeft > 0, rest.count > Self.recordBytes { passUnfinishedRecord(to: &output) }
    if output.count > bytesLeft { output.removeLast(output.count - bytesLeft) }
    bytesLeft -= output.count
    return output
  }

  /// Passes on the text that has been read of a long record, and keeps its prefix for the remainder.
  private mutating func passUnfinishedRecord(to output: inout [UInt8]) {
    let spaces: [Int] = rest.indices.prefix(128).filter { rest[$0] == UInt8(ascii: " ") }
    guard spaces.count >= 3 else { return rest.removeAll() }
    append(ArraySlice(rest[...spaces[1]] + [UInt8(ascii: "P")] + rest[spaces[2]...]), to: &output)
    rest.removeSubrange((spaces[2] + 1)...)
  }

  /// The file in which the log goes on, if the open one has been rotated. A slow reader may be several files behind.
  private func successor() -> Descriptor? {
    var (own, other): (stat, stat) = (stat(), stat())
    // The current file is opened before the old ones are listed, so that a rotation in between skips no file.
    let number: Int32 = open(path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC)
    var current: Descriptor? = nil
    if number >= 0 { current = Descriptor(owning: number) }
    guard fstat(file.number, &own) == 0 else { return nil }
    if fstat(number, &other) == 0, (other.st_dev, other.st_ino) == (own.st_dev, own.st_ino) { return nil }
    let old: [(path: String, status: stat)] = Self.rotatedFiles(of: path).compactMap { path in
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
    // Further tags may follow the first, after colons.
    let text: ArraySlice<UInt8> = record[(second + 1)...].drop { $0 != space }.dropFirst()
    if let since = options.since {
      guard let time = try? Timestamp(String(decoding: record[..<first], as: UTF8.self)),
        time >= since
      else { return }
    }
    if options.timestamps, !isInsideLine { output += Self.fixedWidth(record[..<first]) + [space] }
    output += text
    if !isPartial { output.append(UInt8(ascii: "\n")) }
    isInsideLine = isPartial
  }

  /// containerd writes local time, and leaves out the zeros at the end of a fraction.
  private static func fixedWidth(_ time: ArraySlice<UInt8>) -> [UInt8] {
    if time.count == "2006-01-02T15:04:05.000000000Z".utf8.count, time.last == UInt8(ascii: "Z") { return Array(time) }
    return (try? Timestamp(String(decoding: time, as: UTF8.self))).map { Array($0.nanosecondText.utf8) } ?? Array(time)
  }

  /// Moves to the beginning of the last `lines` lines, reading backwards; pieces of one long line count
  /// as one. Returns how many of those lines the file has.
  private static func seekToTail(
    _ lines: Int, of file: borrowing Descriptor
  ) throws(SystemError) -> Int {
    var end = lseek(file.number, 0, SEEK_END)
    guard end > 0, lines > 0 else { return 0 }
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
    return min(starts.count, lines)
  }

  private static func isWhole(_ record: ArraySlice<UInt8>) -> Bool {
    let space = UInt8(ascii: " ")
    guard let first = record.firstIndex(of: space),
      let second = record[(first + 1)...].firstIndex(of: space), second + 1 < record.endIndex
    else { return true }
    return record[second + 1] != UInt8(ascii: "P")
  }
}
