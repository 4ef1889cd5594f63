import Diagnostics
import Glibc
import Linux
import Logging
import Machines
import Primitives

/// Keeps the service from founding an empty cluster while the disk with its data directory isn't mounted.
///
/// An empty mount point looks like a fresh machine, so the evidence of an earlier start lies outside the directory.
public enum ServiceDisk {
  private static let fileName: String = "last-data-dir"
  private static let path: String = ServiceSettings.folder + "/" + fileName
  /// Set for the `martlet up` of the service.
  private static let variable: String = "MARTLET_SERVICE"

  /// Returns when the service may start. Blocks.
  public static func wait(for directory: String) throws {
    setenv(variable, "1", 1)
    guard try Disk.ifPresent(Disk.read(path)) == Array(directory.utf8) else { return }
    for second in 0... {
      if Disk.exists("\(directory)/\(DataDirectory.lockFile)") { return }
      if second % 60 == 0 {
        let reason: String =
          "waiting for \(directory): the service has run there, but its files are missing. Mount its disk, or restore a "
          + "backup. To found an empty cluster there, delete \(path) and restart the service"
        printNow("martlet: " + reason)
        Readiness.notify("STATUS=" + reason)
      }
      sleep(1)
    }
  }

  /// Records that the service has its data directory. Does nothing in another process than the service's.
  public static func noteStart() {
    guard getenv(variable) != nil, let directory = try? (ServiceSettings.load() ?? .standard).dataDirectory else {
      return
    }
    unsetenv(variable)
    do {
      let files: SecretFiles = SecretFiles(directory: ServiceSettings.folder)
      try files.prepare(mode: 0o755)
      if NodeFiles.text(path) != directory { try files.write(fileName, directory) }
    } catch {
      say(
        "warning: a start without the data directory's disk won't be noticed: {error}", metadata: ["error": "\(error)"])
    }
  }

  static func forget() { unlink(path) }
}
