import Glibc
import Synchronization
import TLSTrust

/// The client of one connection, whose certificate may expire or lose its CA while the connection is open.
///
/// Kubernetes verifies the chain for every request. To get the same result without the signature checks, this type
/// verifies only when the chain's expiry has come or the listener has new TLS settings.
struct ConnectionPeer {
  private var facts: ConnectionFacts
  private let chain: VerifiedChain?
  /// The context that verified the chain last.
  private var context: TLSContext?
  /// When the last result ends, in seconds since 1970.
  private var nextCheck: Int64

  /// - Parameter context: nil without TLS.
  init(address: String, context: TLSContext?, chain: VerifiedChain?) {
    facts = ConnectionFacts(peerAddress: address, isSecure: context != nil, clientCertificate: chain?.leaf)
    facts.chainExpiry = chain?.expiry ?? 0
    (self.chain, self.context, nextCheck) = (chain, context, facts.chainExpiry)
  }

  /// The facts for a request that arrives now.
  mutating func currentFacts(in core: ListenerCore) -> ConnectionFacts {
    guard let chain else { return facts }
    let (now, current): (Int64, TLSContext?) = (Int64(time(nil)), core.context.withLock { $0 })
    // A refusal holds only for its own second, because a wrong clock may be set back.
    let isCurrent: Bool = facts.hasEndedCertificate ? now + 1 == nextCheck : now < nextCheck
    if isCurrent, current === context { return facts }
    let verified: VerifiedChain? = current?.verifyAgain(chain, now: now)
    facts.clientCertificate = verified?.leaf
    facts.chainExpiry = verified?.expiry ?? 0
    facts.hasEndedCertificate = verified == nil
    (context, nextCheck) = (current, verified?.expiry ?? now + 1)
    return facts
  }
}
