import Synchronization
import TextFiles

/// The node's own name servers as its files tell them now: they change with its networks, and may not be known yet when
/// the agent starts.
public final class NodeResolver: Sendable {
  public static let fileBytes: Int = 64 << 10
  private static let lifetime = Duration.seconds(10)

  private typealias Reading = (text: String, upstreams: [String], until: ContinuousClock.Instant)

  let stubDomains: [StubDomain]
  /// `--resolv-conf`; nil for the machine's own.
  private let path: String?
  private let read: @Sendable (_ path: String) -> String?
  private let known = Mutex<Reading?>(nil)

  public init(
    path: String? = nil, stubDomains: [StubDomain] = [],
    read: @escaping @Sendable (_ path: String) -> String? = { path in
      try? TextFile.read(path, limit: NodeResolver.fileBytes, invalidBytes: .replace)
    }
  ) {
    self.path = path
    self.stubDomains = stubDomains
    self.read = read
  }

  /// The content of a `resolv.conf`, at most ten seconds old.
  public var text: String { current.text }

  /// The name servers that cluster DNS forwards to.
  var upstreams: [String] { current.upstreams }

  private var current: Reading {
    known.withLock { known in
      if let known, known.until > .now { return known }
      let text = path.map { read($0) ?? known?.text ?? "" } ?? ResolverConfiguration.ofNode(read: read)
      let servers =
        path == nil ? ResolverConfiguration.upstreamsOfNode(read: read) : ResolverConfiguration(text).servers
      let reading: Reading = (text, servers, .now + Self.lifetime)
      known = reading
      return reading
    }
  }
}
