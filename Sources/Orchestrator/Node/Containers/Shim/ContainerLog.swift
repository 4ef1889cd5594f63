import Glibc
import KubeAPI
import KubeClient
import Linux

/// Writes what a container prints, in the CRI's log format:
///
/// ```
/// 2026-11-23T15:44:18.123456789Z stdout F a whole line
/// 2026-11-23T15:44:18.223456789Z stderr P the beginning of a long line, or one not ended at exit
/// ```
///
/// Lines are cut at ``lineBytes``: all pieces but the last carry `P`. Nothing that a container prints can
/// forge another line's time or stream, because only a newline starts a record and each record starts
/// with our own prefix.
public struct ContainerLog: ~Copyable {
  enum Stream: Int {
    case output, error
    fileprivate var tag: StaticString { self == .output ? " stdout " : " stderr " }
  }

  /// The longest piece of a line in one record, as in other CRI runtimes.
  static let lineBytes = 16 << 10
  /// For so long after a container's start no rotated file is deleted: a kubelet, which rotates at this interval,
  /// keeps all that a short job prints.
  static let firstInterval: Duration = .seconds(10)

  /// When a log is rotated. The defaults are kubelet's.
  public struct Rotation: Sendable, Equatable {
    public var fileBytes: Int = 10 << 20
    /// How many files are kept, including the current one.
    public var files: Int = 5

    public init() {}

    func removeExcessFiles(of path: String) {
      for old in ContainerLog.oldFiles(of: path).dropLast(max(0, files - 1)) { unlink(old) }
    }
  }

  private let rotation: Rotation
  private var file: Descriptor
  private let path: String
  private var size: Int
  /// The container's start, until ``firstInterval`` is over.
  private var start: Timestamp?
  /// The second in which the file was last looked for.
  private var checkedSecond: Int64 = 0
  private var times = Timestamp.SecondPrefix()
  /// Of each stream, what came since its last newline.
  private var partial: [[UInt8]] = [[], []]
  /// How many records were lost because the file could not be written, for instance on a full disk.
  private(set) var lostRecords = 0

  init(_ path: String, rotation: Rotation = Rotation(), start: Timestamp? = nil) throws(SystemError) {
    self.init(path, rotation, start, file: try Self.open(path))
  }

  private init(_ path: String, _ rotation: Rotation, _ start: Timestamp?, file: consuming Descriptor) {
    self.start = start
    self.rotation = rotation
    size = max(0, Int(lseek(file.number, 0, SEEK_END)))
    self.file = file
    self.path = path
  }

  private static func open(_ path: String) throws(SystemError) -> Descriptor {
    try Descriptor(opening: path, O_WRONLY | O_CREAT | O_APPEND | O_NOFOLLOW, mode: 0o640)
  }

  /// Puts the present file aside under the moment's name and begins a new one, in one step for who looks for the log.
  /// If that fails, the present one just grows on.
  private mutating func rotate(at time: Timestamp) {
    let old = "\(path).\(time.nanosecondText.filter(\.isNumber))"
    let next = path + "~"
    // Where somebody has removed the log there is nothing to keep.
    guard link(path, old) == 0 || errno == ENOENT else { return }
    guard let fresh = try? Self.open(next) else {
      unlink(old)
      return
    }
    guard rename(next, path) == 0 else {
      for name in [old, next] { unlink(name) }
      return
    }
    file = fresh
    size = 0
    if start == nil { rotation.removeExcessFiles(of: path) }
  }

  /// Once a second, follows what others have done to the file: somebody who needs space may delete or truncate it.
  private mutating func check(at time: Timestamp) {
    guard time.secondsSinceEpoch != checkedSecond else { return }
    checkedSecond = time.secondsSinceEpoch
    if let start: Timestamp = start, time < start || time.since(start) >= Self.firstInterval {
      self.start = nil
      rotation.removeExcessFiles(of: path)
    }
    var (own, named): (stat, stat) = (stat(), stat())
    guard fstat(file.number, &own) == 0 else { return }
    size = Int(own.st_size)
    if lstat(path, &named) == 0, named.st_ino == own.st_ino { return }
    if let slash: String.Index = path.lastIndex(of: "/") {
      try? Disk.makeDirectories(String(path[..<slash]), mode: 0o755)
    }
    guard let fresh = try? Self.open(path) else { return }
    size = max(0, Int(lseek(fresh.number, 0, SEEK_END)))
    file = fresh
  }

  /// What a log occupies, with its rotated files. Blocks.
  public static func diskUsage(of path: String) -> Disk.Size {
    ([path] + oldFiles(of: path)).reduce(into: Disk.Size()) { _ = $0.add($1) }
  }

  /// The files that were put aside, oldest first.
  static func oldFiles(of path: String) -> [String] {
    guard let slash = path.lastIndex(of: "/") else { return [] }
    let directory = String(path[..<slash])
    let prefix = path[path.index(after: slash)...] + "."
    return Disk.names(in: directory).filter { $0.hasPrefix(prefix) }.sorted()
      .map { "\(directory)/\($0)" }
  }

  /// Takes what one read from the container gave, and writes the lines it completes in one call.
  mutating func append(_ bytes: UnsafeRawBufferPointer, _ stream: Stream, at time: Timestamp) {
    check(at: time)
    var records: [UInt8] = []
    records.reserveCapacity(bytes.count + 128)
    var count = 0
    var start = 0
    let newline = UInt8(ascii: "\n")
    while start < bytes.count {
      let end = bytes[start...].firstIndex(of: newline)
      let piece = UnsafeRawBufferPointer(rebasing: bytes[start..<(end ?? bytes.count)])
      var offset = 0
      while partial[stream.rawValue].count + piece.count - offset > Self.lineBytes {
        let room = Self.lineBytes - partial[stream.rawValue].count
        record(
          &records, partial[stream.rawValue], piece[offset..<offset + room], stream, isWhole: false,
          time)
        count += 1
        partial[stream.rawValue].removeAll(keepingCapacity: true)
        offset += room
      }
      if let end {
        // As under containerd, a line's end may be a terminal's CRLF.
        var last: Slice<UnsafeRawBufferPointer> = piece[offset...]
        if last.last == UInt8(ascii: "\r") {
          last = last.dropLast()
        } else if last.isEmpty, partial[stream.rawValue].last == UInt8(ascii: "\r") {
          partial[stream.rawValue].removeLast()
        }
        record(&records, partial[stream.rawValue], last, stream, isWhole: true, time)
        count += 1
        partial[stream.rawValue].removeAll(keepingCapacity: true)
        start = end + 1
      } else {
        partial[stream.rawValue] += piece[offset...]
        start = bytes.count
      }
    }
    write(records, count)
    if size >= rotation.fileBytes { rotate(at: time) }
  }

  /// Writes lines that never ended.
  mutating func finish(at time: Timestamp) {
    for stream in [Stream.output, .error] where !partial[stream.rawValue].isEmpty {
      check(at: time)
      var records: [UInt8] = []
      record(
        &records, partial[stream.rawValue], UnsafeRawBufferPointer(start: nil, count: 0)[...],
        stream,
        isWhole: false, time)
      partial[stream.rawValue] = []
      write(records, 1)
    }
  }

  private mutating func write(_ records: [UInt8], _ count: Int) {
    if records.isEmpty { return }
    // A container must not stop because its log can't be kept.
    do {
      try file.writeAll(records)
      size += records.count
    } catch {
      lostRecords += count
    }
  }

  private mutating func record(
    _ records: inout [UInt8], _ first: [UInt8], _ second: Slice<UnsafeRawBufferPointer>,
    _ stream: Stream, isWhole: Bool, _ time: Timestamp
  ) {
    times.append(time, to: &records)
    stream.tag.withUTF8Buffer { records += $0 }
    records.append(UInt8(ascii: isWhole ? "F" : "P"))
    records.append(UInt8(ascii: " "))
    records += first
    records += second
    records.append(UInt8(ascii: "\n"))
  }
}
