import Archive
import Linux
import MVCC
import Persistence
import Primitives
import Raft
import Replica

extension Scratch {
  /// Calls `body` with the newest state in the files of some stopped members of one cluster, and with the time of its
  /// last change if the log has one. Entries that may not be committed count. Blocks, and changes no file.
  public func read<Outcome>(members: [String], _ body: (Store, _ changed: Int64?) throws -> Outcome) throws -> Outcome {
    let fileSystem: LinuxFileSystem = LinuxFileSystem()
    let ends: [(member: String, end: (Term, LogIndex))] = members.compactMap { member in
      (try? LogInspection.run(StoreLogPlace.directory(of: member), fileSystem: fileSystem) { _ in })
        .map { (member, ($0.summary.lastTerm, $0.summary.last ?? .zero)) }
    }
    guard let member = ends.max(by: { $0.end < $1.end })?.member,
      let snapshot = try Disk.list(member + "/snap").filter({ $0.hasSuffix(".snapshot") }).max()
    else { throw StartFailure("no member has a log and a snapshot") }
    return try withMemory { memory, _ in
      let state: ReplayedState = try ReplayedState(
        snapshot: "\(member)/snap/\(snapshot)", within: memory, fileSystem: fileSystem)
      var (pending, changed): ([Entry], Int64?) = ([], nil)
      func apply(through commit: LogIndex) {
        let committed: ArraySlice<Entry> = pending.prefix { $0.index <= commit }
        for entry in committed {
          if entry.index == state.index.next { state.apply(entry) }
          if entry.index <= state.index { changed = entry.time ?? changed }
        }
        pending.removeFirst(committed.count)
      }
      _ = try LogInspection.run(StoreLogPlace.directory(of: member), fileSystem: fileSystem) { batch in
        // A later leader may have replaced entries.
        while let first = batch.entries.first, let last = pending.last, last.index >= first.index {
          pending.removeLast()
        }
        pending += batch.entries
        if let commit = batch.hardState?.commit { apply(through: commit) }
      }
      apply(through: LogIndex(.max))
      return try body(state.store, changed)
    }
  }
}
