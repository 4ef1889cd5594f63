/// Decides which of one machine's scheduled snapshots are deleted after a new one has been saved.
public struct SnapshotRetention: Sendable {
  /// The machine's name. Machines may share a folder, and each deletes only its own snapshots.
  public let machine: String
  /// How many intact snapshots are kept; zero keeps all.
  public let count: Int
  let suffix: String
  /// Names with this in place of `suffix` belong to the series too.
  var otherSuffix: String?

  public init(machine: String, count: Int, suffix: String = ".tar") {
    self.machine = machine
    self.count = count
    self.suffix = suffix
  }

  var prefix: String { "etcd-snapshot-\(machine)-" }

  /// A snapshot's name, in the format that k3s uses.
  func name(at secondsSinceEpoch: Int64) -> String { "\(prefix)\(secondsSinceEpoch)\(suffix)" }

  /// Nil for a name that doesn't belong to the series.
  func time(of name: String) -> Int64? {
    for case let ending? in [suffix, otherSuffix] {
      guard let time = Int64(name.dropFirst(prefix.count).dropLast(ending.count)), time >= 0 else { continue }
      if name == "\(prefix)\(time)\(ending)" { return time }
    }
    return nil
  }

  /// - Parameters:
  ///   - names: the candidates. Only those of the series can expire.
  ///   - new: the snapshot that was just made. It stays, even where the clock went back.
  ///   - isSound: whether a snapshot is intact. A damaged snapshot doesn't count toward `count`, and expires once it is
  ///     older than all the snapshots that are kept.
  func expired(among names: [String], new: String, isSound: (String) -> Bool) -> [String] {
    let older = names.compactMap { name -> (time: Int64, name: String)? in
      guard name != new, let time = time(of: name) else { return nil }
      return (time, name)
    }
    guard count > 0, older.count >= count else { return [] }
    var kept = 1
    return older.sorted { $0.time > $1.time }.map(\.name).filter { name in
      if kept == count { return true }
      if isSound(name) { kept += 1 }
      return false
    }
  }
}
