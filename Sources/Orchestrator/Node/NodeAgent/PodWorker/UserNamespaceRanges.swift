import Containers
import Linux
import Synchronization

/// Gives each pod with `hostUsers: false` ids that no other pod of the node and no user of the machine has.
///
/// A file in the pod's directory holds its range, so the range survives restarts and is freed with the pod.
enum UserNamespaceRanges {
  private static let length: Int = Int(SandboxConfiguration.UserNamespace.length)
  private static let lock: Mutex<Void> = Mutex(())

  /// Blocks.
  static func allocate(for uid: String, paths: PodPaths) throws -> SandboxConfiguration.UserNamespace {
    func file(_ uid: String) -> String { paths.pod(uid) + "/first-host-id" }
    func text(_ path: String) throws -> String? {
      try Disk.ifPresent(Disk.read(path)).map { String(decoding: $0, as: UTF8.self).trimmingSpace }
    }
    func recorded(_ owner: String) throws -> UInt32? {
      guard let text: String = try text(file(owner)) else { return nil }
      // A pod whose own record is damaged gets a new range. Another pod may still run with the ids of its record.
      guard UInt32(text) != nil || owner == uid else {
        throw RuntimeError(.system, "\(file(owner)) is damaged, so no ids are known to be free: delete that pod")
      }
      return UInt32(text)
    }
    return try lock.withLock { _ in
      if let first = try recorded(uid) { return .init(firstHostID: first) }
      let lists: [String] = try ["/etc/subuid", "/etc/subgid"].compactMap(text)
      let taken = Set(try Disk.list(paths.pods).compactMap(recorded))
      guard let first = firstFree(taken: taken, subordinateIDs: lists.joined(separator: "\n")) else {
        throw RuntimeError(.unavailable, "no ids are free for a user namespace: check kubelet's range in /etc/subuid")
      }
      try Disk.makeDirectories(paths.pod(uid))
      try Disk.write(Array("\(first)".utf8), to: file(uid))
      return .init(firstHostID: first)
    }
  }

  /// - Parameter subordinateIDs: lines as in subuid(5). As in Kubernetes, if the user `kubelet` has a range, pods get
  ///   their ids from that range.
  static func firstFree(taken: Set<UInt32>, subordinateIDs: String) -> UInt32? {
    let usable = length..<Int(UInt32.max)
    var pool = usable
    var foreign = taken.map { Int($0)..<Int($0) + length }
    for fields in subordinateIDs.split(separator: "\n").map({ $0.split(separator: ":") }) where fields.count == 3 {
      guard let first = UInt32(fields[1]), let count = UInt32(fields[2]) else { continue }
      let range = Int(first)..<Int(first) + Int(count)
      if fields[0] == "kubelet" { pool = range.clamped(to: usable) } else { foreign.append(range) }
    }
    return stride(from: pool.lowerBound, through: pool.upperBound - length, by: length)
      .first { !foreign.contains(where: ($0..<$0 + length).overlaps) }.map { UInt32($0) }
  }
}
