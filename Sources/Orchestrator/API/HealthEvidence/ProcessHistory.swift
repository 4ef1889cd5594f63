/// Decides from a supervised process's exits whether it is in a loop.
public struct ProcessHistory: Sendable, Equatable {
  /// So many exits within `window` are a loop. The longest delay of a restart is 15 s.
  private static let loopExits: Int = 3
  private static let window: Duration = .seconds(120)
  /// A run of this length ends a loop.
  private static let recovery: Duration = .seconds(30)

  /// The times of the last `loopExits` exits, by a clock that is never set.
  private var exits: [Duration] = []
  /// Nil while the process doesn't run.
  private var runningSince: Duration?
  private var starts: Int = 0
  private var lastError: String?

  public init() {}

  public mutating func started(at now: Duration) { (runningSince, starts) = (now, starts + 1) }

  /// - Parameter error: how the run ended, and its last words.
  public mutating func exited(at now: Duration, error: String) {
    (exits, runningSince, lastError) = (exits.suffix(Self.loopExits - 1) + [now], nil, error)
  }

  public func process(named name: String) -> MachineRecord.Process {
    MachineRecord.Process(name: name, runs: runningSince != nil, restarts: max(starts - 1, 0), lastError: lastError)
  }

  /// The rest of a sentence about the process; nil if it runs as it should.
  public func problem(at now: Duration) -> String? {
    let isLooping: Bool = exits.count == Self.loopExits && exits[Self.loopExits - 1] - exits[0] < Self.window
    if isLooping, now - (runningSince ?? now) < Self.recovery { return "keeps exiting, last with \(lastError ?? "")" }
    return runningSince == nil ? "does not run: it ended with \(lastError ?? "")" : nil
  }
}
