import Glibc

/// Tells a file that is absent from one that can't be read.
///
/// `exists`, `names(in:)`, `kind` and `readLine` take every error for absence, which suits reports and statistics. Code
/// that deletes or replaces something, or decides an identity or a restriction, uses the functions here.
extension Disk {
  /// Returns nil if the operation's file doesn't exist, and throws every other error.
  public static func ifPresent<Result>(_ operation: @autoclosure () throws(SystemError) -> Result) throws(SystemError)
    -> Result?
  {
    do { return try operation() } catch {
      guard isAbsence(error.number) else { throw error }
      return nil
    }
  }

  /// Whether a path leads to anything, links followed.
  public static func isPresent(_ path: String) throws(SystemError) -> Bool {
    if access(path, F_OK) == 0 { return true }
    guard isAbsence(errno) else { throw SystemError("access", path) }
    return false
  }

  /// False only if the path is known to be absent. For callers whose safe choice is to assume that the file exists.
  public static func mayExist(_ path: String) -> Bool { (try? isPresent(path)) != false }

  /// The names in a directory, sorted; none if the directory doesn't exist.
  public static func list(_ path: String) throws(SystemError) -> [String] {
    let names: [[CChar]] = try ifPresent(rawNames(of: path, in: AT_FDCWD, path)) ?? []
    return names.map { name in name.withUnsafeBytes { String(decoding: $0.dropLast(), as: UTF8.self) } }.sorted()
  }

  /// What a path names, links not followed; nil if it doesn't exist.
  public static func kindIfPresent(_ path: String) throws(SystemError) -> Kind? {
    var info: stat = stat()
    guard lstat(path, &info) == 0 else {
      guard isAbsence(errno) else { throw SystemError("stat", path) }
      return nil
    }
    return switch info.st_mode & S_IFMT {
    case S_IFDIR: .directory
    case S_IFREG: .file
    case S_IFLNK: .link
    default: .other
    }
  }

  /// Writes a sysctl or a cgroup's setting, unless this kernel lacks the file or the value is set already.
  public static func setIfPresent(_ path: String, to value: String) throws(SystemError) {
    do { try ifPresent(Descriptor(opening: path, O_WRONLY).writeAll(Array(value.utf8))) } catch {
      if readLine(path) != value { throw SystemError("write \(value) to", path, number: error.number) }
    }
  }

  private static func isAbsence(_ number: Int32) -> Bool { number == ENOENT || number == ENOTDIR }
}
