import HostEnvironment
import Primitives
import Synchronization

/// Lets the writers of one contended object take turns.
///
/// # The problem
/// Of twenty writers that begin with the same revision, one wins. If the others start again at once, each stored write
/// costs ten futile ones, and an unlucky writer never wins.
///
/// # The design
/// The first writer that loses opens a line for the key, and the line closes when it is empty. So an object without
/// contention has no line. Each turn begins with the object that the previous turn stored, which saves a read.
///
/// A turn is no lock: the compare-and-swap alone keeps writes from overwriting each other. So a turn can be taken from
/// a writer that keeps it for long, such as one whose webhook hangs, or writes the same object.
///
/// A busy line always has a write under way, and would beat every writer at another API server. So it pauses regularly.
///
/// # Worked example
/// A, B and C patch revision 7, and A wins. B opens the line, reads revision 8 and stores 9. C waits behind B, and D,
/// who comes later, behind C. Each of them writes once, from its predecessor's object.
final class WriteQueue: Sendable {
  struct Limits: Sendable {
    /// A writer loses its turn after one to two such times.
    var turn: Duration = .milliseconds(250)
    /// After this many turns, a line pauses for the time of two.
    var streak: Int = 32
    var longestPause: Duration = .milliseconds(100)
  }

  struct Turn: Sendable {
    fileprivate let id: UInt64
    /// The object that the previous turn stored. Another API server may have replaced it.
    let latest: StoredObject?
    fileprivate var pause: Duration = .zero
  }

  private struct Waiter {
    let id: UInt64
    let continuation: CheckedContinuation<Turn?, Never>
  }

  private struct Line {
    var holder: UInt64
    let supervisor: Task<Void, Never>
    /// In the order of arrival. Each waiter is a request in flight, so flow control's seats bound their number.
    var waiters: [Waiter] = []
    /// The turns since the last pause, and when they began.
    var streak: (turns: Int, start: MonotonicTime) = (0, .now)
  }

  private let limits: Limits
  private let lines: Mutex<[ExactString: Line]> = Mutex([:])
  private let lastID: Atomic<UInt64> = Atomic(0)

  init(_ limits: Limits = Limits()) { self.limits = limits }

  /// The number of writers that hold or await a turn.
  func length(at key: ExactString) -> Int { lines.withLock { $0[key].map { $0.waiters.count + 1 } ?? 0 } }

  func holds(_ turn: Turn, at key: ExactString) -> Bool { lines.withLock { $0[key]?.holder == turn.id } }

  /// Waits for a turn, which the caller ends with `leave`.
  ///
  /// - Returns: nil where the task was cancelled first, or the line was dissolved.
  func enter(at key: ExactString) async -> Turn? {
    let id: UInt64 = lastID.wrappingAdd(1, ordering: .relaxed).newValue
    let turn: Turn? = await withTaskCancellationHandler {
      await withCheckedContinuation { (continuation: CheckedContinuation<Turn?, Never>) in
        let isFirst: Bool = lines.withLock { lines in
          if lines[key]?.waiters.append(Waiter(id: id, continuation: continuation)) != nil { return false }
          lines[key] = Line(holder: id, supervisor: Task { await self.supervise(key, holder: id) })
          return true
        }
        if isFirst { return continuation.resume(returning: Turn(id: id, latest: nil)) }
        if Task.isCancelled { withdraw(id, at: key) }
      }
    } onCancel: {
      withdraw(id, at: key)
    }
    if let turn, turn.pause > .zero { try? await Task.pause(for: turn.pause) }
    return turn
  }

  /// Ends a turn, unless the writer has lost it already.
  func leave(_ turn: Turn, at key: ExactString, stored: StoredObject? = nil) {
    _ = pass(key, from: turn.id, stored: stored)
  }

  /// Lets all waiters go on at once, without a turn.
  func dissolve(at key: ExactString) {
    guard let line = lines.withLock({ $0.removeValue(forKey: key) }) else { return }
    line.supervisor.cancel()
    for waiter in line.waiters { waiter.continuation.resume(returning: nil) }
  }

  private func withdraw(_ id: UInt64, at key: ExactString) {
    let waiter: Waiter? = lines.withLock { lines in
      guard let index = lines[key]?.waiters.firstIndex(where: { $0.id == id }) else { return nil }
      return lines[key]?.waiters.remove(at: index)
    }
    waiter?.continuation.resume(returning: nil)
  }

  /// Takes the turn from each writer that has it at two checks in a row.
  private func supervise(_ key: ExactString, holder first: UInt64) async {
    var holder: UInt64? = first
    while let seen = holder, (try? await Task.pause(for: limits.turn)) != nil {
      holder = pass(key, from: seen, stored: nil)
    }
  }

  /// Gives a holder's turn to the next waiter, or closes the line.
  ///
  /// - Returns: the holder afterwards.
  private func pass(_ key: ExactString, from holder: UInt64, stored: StoredObject?) -> UInt64? {
    var next: (waiter: Waiter, turn: Turn)?
    var closed: Line?
    let current: UInt64? = lines.withLock { lines in
      guard lines[key]?.holder == holder, var line = lines.removeValue(forKey: key) else { return lines[key]?.holder }
      if line.waiters.isEmpty {
        closed = line
        return nil
      }
      let waiter: Waiter = line.waiters.removeFirst()
      line.holder = waiter.id
      var turn: Turn = Turn(id: waiter.id, latest: stored)
      line.streak.turns += 1
      if line.streak.turns >= limits.streak {
        let now: MonotonicTime = .now
        turn.pause = min((now - line.streak.start) * 2 / limits.streak, limits.longestPause)
        line.streak = (0, now + turn.pause)
      }
      lines[key] = line
      next = (waiter, turn)
      return waiter.id
    }
    closed?.supervisor.cancel()
    if let next { next.waiter.continuation.resume(returning: next.turn) }
    return current
  }
}
