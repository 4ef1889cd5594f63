import Foundation
import Persistence
import Prometheus
import Replica

/// The damage that a member has repaired by itself: the file `repairs`, with a line of Unix time and cause for each.
struct RepairHistory: Sendable {
  /// After this many repairs within this time, the member stops repairing itself on this disk.
  static let limit: (repairs: Int, seconds: Int) = (3, 86_400)
  private static let keptLines: Int = 100
  /// How many folders of damaged files are kept. Each may be as large as the member's data.
  private static let keptFolders: Int = 5
  private static let name: String = "repairs"

  let files: DamagedFiles

  var path: String { "\(files.data)/\(Self.name)" }

  private var lines: [Substring] {
    String(decoding: FileManager.default.contents(atPath: path) ?? Data(), as: UTF8.self).split(separator: "\n")
  }

  private var now: Int { Int(Date().timeIntervalSince1970) }

  var isExhausted: Bool {
    // The clock may have been set back since.
    let recent: ClosedRange<Int> = (now - Self.limit.seconds)...(now + Self.limit.seconds)
    return lines.compactMap { Int($0.prefix { $0 != " " }) }.count(where: recent.contains) >= Self.limit.repairs
  }

  /// Notes a repair, and makes room for its folder.
  func record(_ damage: PersistenceError) throws(PersistenceError) {
    let line: Substring = "\(now) \(damage.description.replacing("\n", with: " "))"
    let text: String = (lines + [line]).suffix(Self.keptLines).joined(separator: "\n") + "\n"
    try LinuxFileSystem().replace(Self.name, in: files.data, with: Array(text.utf8))
    let manager: FileManager = .default
    func time(_ name: String) -> Date {
      (try? manager.attributesOfItem(atPath: "\(files.data)/\(name)"))?[.modificationDate] as? Date ?? .distantFuture
    }
    for name in files.folderNames(of: .damaged).sorted(by: { time($0) < time($1) }).dropLast(Self.keptFolders - 1) {
      for parent in [files.log, files.data] { try? manager.removeItem(atPath: "\(parent)/\(name)") }
    }
  }

  /// Notes the repair of one file, and keeps that file by a hard link if the file system has those.
  func keep(_ damage: PersistenceError) throws(PersistenceError) {
    try record(damage)
    guard let path = damage.path, let file = path.split(separator: "/").last else { return }
    let name: String = try files.freeName()
    let folder: String = "\(path.hasSuffix(".wal") ? files.log : files.data)/\(name)"
    try LinuxFileSystem().perform([.createDirectory(path: "\(files.data)/\(name)"), .createDirectory(path: folder)])
    try? FileManager.default.linkItem(atPath: path, toPath: "\(folder)/\(file)")
  }

  func addMetrics(to page: inout PrometheusText) {
    page.family("martlet_repairs_total", "counter", "Repairs of damaged files that the data directory records.")
    page.sample("martlet_repairs_total", "", "\(lines.count)")
  }
}
