import NIOSSL
import Synchronization

/// The TLS sessions that clients can resume with one set of ticket keys.
///
/// BoringSSL doesn't verify the certificate of a resumed session, and swift-nio-ssl reveals only the session's leaf. So
/// an epoch remembers the intermediates that came with each leaf, for verifying the chain again.
///
/// swift-nio-ssl can't decline a ticket either, so a client with a renewed certificate would be refused for its old
/// session. Therefore an epoch ends when its first chain expires. The next epoch has other ticket keys, and every client
/// falls back to a full handshake.
final class SessionEpoch: Sendable {
  enum Limits {
    /// Bytes of remembered certificates that end an epoch: several thousand clients with an intermediate CA.
    static let bytes: Int = 16 << 20
  }

  private struct State {
    /// By leaf. A leaf that came alone has no entry.
    var intermediates: [[UInt8]: [[UInt8]]] = [:]
    var bytes: Int = 0
    var firstExpiry: Int64 = .max
  }

  /// Holds the ticket keys.
  let context: NIOSSLContext
  private let state: Mutex<State> = Mutex(State())

  init(_ configuration: TLSConfiguration) throws { context = try NIOSSLContext(configuration: configuration) }

  func hasEnded(at now: Int64) -> Bool { state.withLock { now >= $0.firstExpiry || $0.bytes > Limits.bytes } }

  func intermediates(of leaf: [UInt8]) -> [[UInt8]] { state.withLock { $0.intermediates[leaf] ?? [] } }

  /// Call this only after the client has proved that it has the leaf's key.
  func remember(_ chain: VerifiedChain) {
    state.withLock { state in
      state.firstExpiry = min(state.firstExpiry, chain.expiry)
      guard !chain.intermediates.isEmpty, state.intermediates[chain.leaf] != chain.intermediates else { return }
      state.intermediates[chain.leaf] = chain.intermediates
      state.bytes += chain.intermediates.reduce(chain.leaf.count) { $0 + $1.count }
    }
  }
}
