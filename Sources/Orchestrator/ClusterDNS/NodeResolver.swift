import Synchronization
import TextFiles

/// The node's own name servers as its files tell them now: they change with its networks, and may not be known yet when
/// the agent starts.
public final class NodeResolver: Sendable {
  private static let lifetime = Duration.seconds(10)

  private let read: @Sendable (_ path: String) -> String?
  private let known = Mutex<(text: String, until: ContinuousClock.Instant)?>(nil)

  public init(
    read: @escaping @Sendable (_ path: String) -> String? = { path in
      try? TextFile.read(path, limit: 64 << 10, invalidBytes: .replace)
    }
  ) {
    self.read = read
  }

  /// The content of a `resolv.conf`, at most ten seconds old.
  public var text: String {
    known.withLock { known in
      if let known, known.until > .now { return known.text }
      let text = ResolverConfiguration.ofNode(read: read)
      known = (text, .now + Self.lifetime)
      return text
    }
  }
}
