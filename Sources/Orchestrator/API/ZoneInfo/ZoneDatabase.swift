import Foundation
import Synchronization

/// The machine's time zones.
///
/// Governments change the rules several times a year, and the machine's tzdata follows. Foundation's rules are those
/// of the day when Swift was released: they count only for a zone that has no file.
public final class ZoneDatabase: Sendable {
  enum Limits {
    /// Maximum size of a zone file. Real files are smaller than 4 KiB.
    static let fileBytes: Int = 64 << 10
    /// Maximum number of cached zone names. Users choose the names.
    static let cachedNames: Int = 1_024
    static let nameBytes: Int = 255
  }

  public static let machine: ZoneDatabase = ZoneDatabase(environment: ProcessInfo.processInfo.environment)

  private let directories: [String]
  /// A zone's name, or a file's path.
  private let localZone: String
  private let lifetime: Duration
  private let cache: Mutex<[String?: (file: ZoneFile?, read: ContinuousClock.Instant)]> = Mutex([:])

  /// - Parameter lifetime: after this a file is read again, so an update of tzdata needs no restart.
  init(environment: [String: String], lifetime: Duration = .seconds(60)) {
    directories =
      ["ZONEINFO", "TZDIR"].compactMap { environment[$0] }.filter { !$0.isEmpty } + [
        "/usr/share/zoneinfo", "/etc/zoneinfo",
      ]
    localZone = environment["TZ"].map { $0.isEmpty ? "UTC" : String($0.drop { $0 == ":" }) } ?? "/etc/localtime"
    self.lifetime = lifetime
  }

  /// Seconds east of Greenwich; nil for an unknown zone.
  ///
  /// - Parameter name: nil for the machine's own zone.
  public func offset(of name: String?, at secondsSinceEpoch: Int64) -> Int64? {
    if let name, name.utf8.count > Limits.nameBytes { return nil }
    if let file = file(of: name) { return file.offset(at: secondsSinceEpoch) }
    guard let zone = name.map(TimeZone.init(identifier:)) ?? TimeZone.current else { return nil }
    return Int64(zone.secondsFromGMT(for: Date(timeIntervalSince1970: Double(secondsSinceEpoch))))
  }

  private func file(of name: String?) -> ZoneFile? {
    if let known = cache.withLock({ $0[name] }), .now - known.read < lifetime { return known.file }
    // A name must not lead out of the directories.
    if let name, name.utf8.contains(UInt8(ascii: ".")) || name.utf8.contains(0) || name.hasPrefix("/") { return nil }
    let zone = name ?? localZone
    let paths = name == nil && zone.hasPrefix("/") ? [zone] : directories.map { "\($0)/\(zone)" }
    let file = paths.compactMap(Self.read).first
    cache.withLock { cache in
      if cache.count >= Limits.cachedNames { cache = [:] }
      cache[name] = (file, .now)
    }
    return file
  }

  private static func read(_ path: String) -> ZoneFile? {
    guard let handle = FileHandle(forReadingAtPath: path) else { return nil }
    defer { try? handle.close() }
    return (try? handle.read(upToCount: Limits.fileBytes)).flatMap { ZoneFile(Array($0)) }
  }
}
