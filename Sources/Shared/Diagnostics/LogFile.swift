import Compression
import Foundation
import Primitives
import Synchronization

/// When a log file is rotated, and which rotated files are kept: `--log-rotation-config-json`.
public struct LogRotation: Decodable, Sendable {
  /// The file size in megabytes that triggers a rotation; 0 means 100.
  var maxsize: Int?
  /// The days to keep rotated files; 0 means no limit.
  var maxage: Int?
  /// The number of rotated files to keep; 0 means no limit.
  var maxbackups: Int?
  /// Whether the names of rotated files use local time instead of UTC.
  var localtime: Bool?
  var compress: Bool?

  public init(maxsize: Int, maxage: Int, maxbackups: Int, compress: Bool) {
    (self.maxsize, self.maxage, self.maxbackups, self.compress) = (maxsize, maxage, maxbackups, compress)
  }

  public init(json: String) throws {
    do { self = try JSONDecoder().decode(Self.self, from: Data((json.isEmpty ? "{}" : json).utf8)) } catch {
      throw UsageFailure(
        #"--log-rotation-config-json must be of the form {"maxsize": 100, "maxage": 0, "maxbackups": 0, "#
          + #""localtime": false, "compress": false}"#)
    }
    guard (0...1_000_000).contains(maxsize ?? 0), (0...36_500).contains(maxage ?? 0), (maxbackups ?? 0) >= 0 else {
      throw UsageFailure("--log-rotation-config-json: numbers must be 0 or more, maxsize at most 1000000")
    }
  }

  fileprivate var bytes: Int { (maxsize.flatMap { $0 > 0 ? $0 : nil } ?? 100) << 20 }
}

/// A file that lines of the log are appended to.
///
/// With rotation, a file that would grow too large is renamed to include the current time:
/// `etcd-2026-01-31T10-20-30.123.log`. The names are the same as etcd's, so existing log collectors keep working.
public final class LogFile: TextOutputStream, Sendable {
  private struct State {
    var descriptor: Int32
    var bytes: Int
  }
  private let path: String
  private let rotation: LogRotation?
  private let mode: mode_t
  private let state: Mutex<State>
  private let tidying = DispatchQueue(label: "log-rotation", qos: .utility)
  private static let timeFormat = "yyyy-MM-dd'T'HH-mm-ss.SSS"

  /// - Parameters:
  ///   - mode: the permissions of new log files.
  ///   - flag: the command-line flag that named the file, for the error message.
  /// - Throws: `StartFailure` if the file can't be opened for writing.
  public init(_ path: String, rotation: LogRotation?, mode: mode_t = 0o644, flag: String = "--log-outputs") throws {
    self.mode = mode
    self.path = path
    self.rotation = rotation
    guard let (descriptor, bytes) = Self.open(path, mode) else {
      throw StartFailure("cannot write the log to \(path) (\(flag)): \(String(cString: strerror(errno)))")
    }
    state = Mutex(State(descriptor: descriptor, bytes: bytes))
  }

  deinit { _ = state.withLock { close($0.descriptor) } }

  private static func open(_ path: String, _ mode: mode_t) -> (descriptor: Int32, bytes: Int)? {
    let descriptor = Glibc.open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, mode)
    guard descriptor >= 0 else { return nil }
    return (descriptor, max(0, Int(lseek(descriptor, 0, SEEK_END))))
  }

  public func write(_ line: String) {
    // A disk that is full must not silence a member.
    if !append(line) { _ = Self.write(line, to: STDERR_FILENO) }
  }

  /// - Returns: whether the line was written.
  public func append(_ line: String) -> Bool {
    state.withLock { state in
      if let rotation, state.bytes > 0, state.bytes + line.utf8.count > rotation.bytes { rotate(&state, rotation) }
      let isWritten = Self.write(line, to: state.descriptor)
      // Don't count failed writes. On a full disk they would cause rotations that push out the files with content.
      if isWritten { state.bytes += line.utf8.count }
      return isWritten
    }
  }

  public static func write(_ line: String, to descriptor: Int32) -> Bool {
    var rest = Array(line.utf8)[...]
    while !rest.isEmpty {
      let count = rest.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
      if count < 0, errno == EINTR { continue }
      guard count > 0 else { return false }
      rest = rest.dropFirst(count)
    }
    return true
  }

  // MARK: Rotation

  private func rotate(_ state: inout State, _ rotation: LogRotation) {
    let (start, end) = Self.halves(of: path)
    let formatter = Self.formatter(isLocal: rotation.localtime == true)
    guard rename(path, start + formatter.string(from: Date()) + end) == 0, let next = Self.open(path, mode) else {
      // Keep writing to the old file, and try again after another `maxsize` of output.
      state.bytes = 0
      return
    }
    close(state.descriptor)
    state = State(descriptor: next.descriptor, bytes: next.bytes)
    // Compress and remove old files in the background, so that logging doesn't wait.
    tidying.async { [path, mode] in Self.tidy(path, rotation, mode) }
  }

  /// The parts of a rotated file's path before and after the timestamp.
  private static func halves(of path: String) -> (start: String, end: String) {
    let name = path.split(separator: "/").last ?? ""
    let end = name.lastIndex(of: ".").map { String(name[$0...]) } ?? ""
    return (String(path.dropLast(end.count)) + "-", end)
  }

  private static func formatter(isLocal: Bool) -> DateFormatter {
    let formatter = DateFormatter()
    formatter.locale = Locale(identifier: "en_US_POSIX")
    formatter.timeZone = isLocal ? .current : TimeZone(secondsFromGMT: 0)
    formatter.dateFormat = timeFormat
    return formatter
  }

  /// Removes the rotated files beyond `maxage` or `maxbackups`, and compresses the others if `compress` is set.
  private static func tidy(_ path: String, _ rotation: LogRotation, _ mode: mode_t) {
    let (start, end) = halves(of: path)
    let folder = start.contains("/") ? String(start[...start.lastIndex(of: "/")!]) : "./"
    let first = start.split(separator: "/", omittingEmptySubsequences: false).last.map(String.init) ?? ""
    let formatter = formatter(isLocal: rotation.localtime == true)
    let names = (try? FileManager.default.contentsOfDirectory(atPath: folder)) ?? []
    let aside: [(name: String, time: Date)] = names.compactMap { name in
      let plain = name.hasSuffix(".gz") ? String(name.dropLast(3)) : name
      guard plain.hasPrefix(first), plain.hasSuffix(end), plain.count > first.count + end.count,
        // An unrelated file may have the same prefix and suffix, so require a valid timestamp.
        let time = formatter.date(from: String(plain.dropFirst(first.count).dropLast(end.count)))
      else { return nil }
      return (name, time)
    }.sorted { $0.time > $1.time }
    for (position, file) in aside.enumerated() {
      let isSuperfluous = rotation.maxbackups.map { $0 > 0 && position >= $0 } ?? false
      let isOld = rotation.maxage.map { $0 > 0 && -file.time.timeIntervalSinceNow > Double($0) * 86_400 } ?? false
      if isSuperfluous || isOld {
        unlink(folder + file.name)
      } else if rotation.compress == true, !file.name.hasSuffix(".gz") {
        compress(folder + file.name, mode)
      }
    }
  }

  /// Replaces a file with its gzipped copy. Keeps the original if compression fails.
  private static func compress(_ path: String, _ mode: mode_t) {
    guard let source = FileHandle(forReadingAtPath: path), let deflater = Deflater(.gzip, level: .standard) else {
      return
    }
    let descriptor = Glibc.open(path + ".gz", O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, mode)
    guard descriptor >= 0 else { return }
    let target = FileHandle(fileDescriptor: descriptor, closeOnDealloc: false)
    var isWhole = true
    do {
      var isLast = false
      while isWhole, !isLast {
        let piece = [UInt8](try source.read(upToCount: 1 << 20) ?? Data())
        isLast = piece.isEmpty
        var compressed: [UInt8] = []
        isWhole = deflater.deflate(piece[...], flush: isLast ? .finish : .asNeeded, into: &compressed)
        if !compressed.isEmpty { try target.write(contentsOf: Data(compressed)) }
      }
    } catch { isWhole = false }
    isWhole = close(descriptor) == 0 && isWhole
    unlink(isWhole ? path : path + ".gz")
  }
}
