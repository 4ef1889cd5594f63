import NIOCore
import Synchronization

/// A frontend as those who serve its clients see it: it changes under them.
final class Route: Sendable {
  /// Shared by all places of one service port.
  final class SharedAffinity: Sendable {
    let clients = Mutex(SessionAffinity())
  }

  private let frontend: Mutex<Frontend>
  private let affinity: SharedAffinity
  /// The clients' open TCP connections; bounded by the proxy's ``Allowance``.
  private let connections: Mutex<[ObjectIdentifier: (target: ServicePort.Target, client: any Channel)]> = Mutex([:])

  init(_ frontend: Frontend, affinity: SharedAffinity) {
    self.frontend = Mutex(frontend)
    self.affinity = affinity
  }

  /// Resets the clients of lost targets.
  func change(to new: Frontend) {
    frontend.withLock { $0 = new }
    if new.lost.isEmpty { return }
    for (target, client) in connections.withLock({ Array($0.values) }) where new.lost.contains(target) {
      // At an error the relay resets both of its connections.
      client.pipeline.fireErrorCaught(ChannelError.ioOnClosedChannel)
    }
  }

  /// Keeps a client's connection until it closes, in case its target is lost.
  func track(_ client: any Channel, to target: ServicePort.Target) {
    let id = ObjectIdentifier(client)
    connections.withLock { $0[id] = (target, client) }
    client.closeFuture.whenComplete { _ in self.connections.withLock { $0[id] = nil } }
  }

  func hasLost(_ target: ServicePort.Target) -> Bool { frontend.withLock { $0.lost.contains(target) } }

  /// Whom to try for a client, in order; nobody for one that may not come.
  func candidates(for client: String) -> [ServicePort.Target] {
    let frontend = frontend.withLock { $0 }
    guard frontend.admits(client) else { return [] }
    let remembered = frontend.affinitySeconds.flatMap { seconds in
      affinity.clients.withLock { $0.target(of: client, seconds: seconds, now: .now) }
    }
    return frontend.candidates(remembered: remembered)
  }

  /// Notes that a client has a connection to a target.
  func remember(_ target: ServicePort.Target, for client: String) {
    guard frontend.withLock({ $0.affinitySeconds }) != nil else { return }
    affinity.clients.withLock { $0.remember(target, for: client, now: .now) }
  }

  /// Notes that a client's target takes nothing more.
  func forget(_ client: String) { affinity.clients.withLock { $0.forget(client) } }

  func leads(to target: ServicePort.Target) -> Bool {
    frontend.withLock { $0.targets.contains(target) }
  }
}

/// A bound on how much goes on at once.
final class Allowance: Sendable {
  private let limit: Int
  private let taken = Atomic<Int>(0)

  init(_ limit: Int) { self.limit = limit }

  /// - Returns: false, and takes nothing, where all is taken.
  func take() -> Bool {
    if taken.add(1, ordering: .relaxed).newValue <= limit { return true }
    giveBack()
    return false
  }

  func giveBack() { taken.subtract(1, ordering: .relaxed) }
}
