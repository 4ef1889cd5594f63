import HostEnvironment
import Linux

/// Measures the disk space of a node's local volumes, and only while somebody asks.
///
/// A measurement visits every file, so one runs at a time, and a caller waits for it only briefly. A disk that hangs
/// holds one thread.
actor VolumeMeter {
  enum Limits {
    static let wait: Duration = .seconds(2)
    static let check: Duration = .milliseconds(50)
    /// The pause after a measurement is this many times as long as the measurement, and at least `shortestPause`.
    static let pauseFactor: Int = 20
    static let shortestPause: Duration = .seconds(5)
    /// Sizes whose next measurement is overdue by this long are no longer reported.
    static let staleness: Duration = .seconds(600)
  }

  /// Holds a directory for each volume.
  private let directory: String
  private var bytes: [String: Int64] = [:]
  private var due: MonotonicTime = .now
  private var isMeasuring: Bool = false

  init(directory: String) { self.directory = directory }

  /// The bytes of each volume that has been measured, by its name.
  func sizes() async -> [String: Int64] {
    if .now > due + Limits.staleness { bytes = [:] }
    if !isMeasuring, .now >= due {
      (isMeasuring, due) = (true, .now)
      Task { await measure() }
    }
    let deadline: MonotonicTime = .now + Limits.wait
    while isMeasuring, .now < deadline, (try? await Task.pause(for: Limits.check)) != nil {}
    return bytes
  }

  private func measure() async {
    let start: MonotonicTime = .now
    let names: [String] =
      (try? await Disk.onThread { [directory] in try VolumeTrash(in: directory).liveVolumes() }) ?? []
    var found: [String: Int64] = [:]
    for name in names {
      let size: Disk.Size? = try? await Disk.onThread { [directory] in Disk.size(of: "\(directory)/\(name)") }
      // A directory that can't be read has no files, not even itself, and its size is unknown.
      if let size, size.files > 0 { (found[name], bytes[name]) = (size.bytes, size.bytes) }
    }
    let duration: Duration = MonotonicTime.now - start
    (bytes, isMeasuring, due) = (found, false, .now + max(duration * Limits.pauseFactor, Limits.shortestPause))
  }
}
