import EtcdMove
import Glibc
import Linux
import Primitives

/// The etcd on this machine whose client URLs a member is going to take. Finding it needs root, or etcd's user.
///
/// It will be killed, so it must listen in the member's network namespace, and write the log of the cluster that moves.
public final class EtcdProcess: Sendable {
  public let id: Int32
  /// The process's data directory, or the reason why that directory can't be retired.
  public let dataDirectory: Result<EtcdDataDirectory, any Error>
  /// Its folder in `/proc`, which is empty once the process has ended, even if the ID is used again.
  private let folder: Descriptor

  struct OtherCluster: Error, CustomStringConvertible {
    let description: String
  }

  public init(listeningFor member: ServerFlags, clusterID: UInt64) throws {
    let endpoints = member.endpoints("listen-client-urls")
    let sockets = Self.listeners(on: endpoints, table: TCPTable(of: member.process))
    let found = Disk.names(in: "/proc").compactMap { Int32($0) }.compactMap { id -> (id: Int32, directory: String)? in
      // A program that embeds etcd has other flags, and other work.
      guard Disk.target(ofLink: "/proc/\(id)/exe")?.split(separator: "/").last?.hasPrefix("etcd") == true,
        case let files = Self.openFiles(of: id),
        files.contains(where: { sockets.contains(Disk.target(ofLink: $0) ?? "") })
      else { return nil }
      return files.compactMap { Self.dataDirectory(ofOpenFile: $0, id) }.first.map { (id, $0) }
    }
    let urls = endpoints.map(\.url).joined(separator: ",")
    guard let etcd = found.first else {
      throw MoveFailure("found no etcd process that listens on \(urls)" + (geteuid() == 0 ? "" : " (run this as root)"))
    }
    folder = try Descriptor(opening: "/proc/\(etcd.id)", O_RDONLY | O_DIRECTORY)
    for (id, _) in found where try !Self.isMember(id, of: clusterID) {
      throw OtherCluster(description: "process \(id) listens on \(urls), but is not in the cluster of --move-from")
    }
    guard found.count == 1 else { throw MoveFailure("several etcd processes listen on \(urls): \(found.map(\.id))") }
    id = etcd.id
    dataDirectory = Result { try EtcdDataDirectory(etcd.directory) }
  }

  public var isRunning: Bool { faccessat(folder.number, "exe", F_OK, 0) == 0 }

  /// Sends SIGKILL, unless the process has ended.
  public func kill() {
    if isRunning { Glibc.kill(id, SIGKILL) }
  }

  /// The listening sockets that occupy one of the endpoints, as links in `/proc/PID/fd` name them.
  static func listeners(on endpoints: [Endpoint], table: TCPTable) -> Set<String> {
    Set(table.sockets.filter { $0.state == .listening && $0.isAt(endpoints) }.map { "socket:[\($0.inode)]" })
  }

  private static func openFiles(of id: Int32) -> [String] {
    Disk.names(in: "/proc/\(id)/fd").map { "/proc/\(id)/fd/\($0)" }
  }

  /// Looks at etcd's write-ahead log, since a hung etcd can't be asked. Each of its files begins with a checksum and a
  /// record whose protobuf field 2 is the cluster ID; both fit in 64 bytes.
  private static func isMember(_ id: Int32, of clusterID: UInt64) throws -> Bool {
    guard let link = openFiles(of: id).last(where: { Disk.target(ofLink: $0)?.hasSuffix(".wal") == true }) else {
      throw MoveFailure("etcd's process \(id) has no write-ahead log open")
    }
    let file = try Descriptor(opening: link, O_RDONLY).release()
    defer { close(file) }
    var head = [UInt8](repeating: 0, count: 64)
    guard read(file, &head, head.count) > 0 else { throw SystemError("read", link) }
    let varint = sequence(first: clusterID) { $0 < 0x80 ? nil : $0 >> 7 }
    let field: [UInt8] = [0x10] + varint.map { $0 < 0x80 ? UInt8($0) : UInt8(truncatingIfNeeded: $0) | 0x80 }
    return head.indices.contains { head[$0...].starts(with: field) }
  }

  /// Nil unless the file is etcd's database, `DIRECTORY/member/snap/db`.
  private static func dataDirectory(ofOpenFile link: String, _ id: Int32) -> String? {
    guard let target = Disk.target(ofLink: link),
      let suffix = EtcdDataDirectory.databases.first(where: target.hasSuffix)
    else { return nil }
    // In a container, the link is relative to the container's root.
    return [target, "/proc/\(id)/root\(target)"].first { Disk.isSameFile($0, link) }
      .map { String($0.dropLast(suffix.count)) }
  }
}
