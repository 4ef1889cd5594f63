import HTTPServer
import Primitives

/// The links between machines, and the servers on them. As with TCP, a partition delays messages and loses none.
package final class Network: @unchecked Sendable {
  /// One message in so many is late by up to a minute; zero for none.
  package var lateOneIn: UInt64 = 0
  /// One message in so many is lost with its connection; zero for none.
  package var lostOneIn: UInt64 = 0
  /// One write in so many is late, on its way to the API server or to the store; zero for none.
  package var lateWriteOneIn: UInt64 = 0
  /// The store's answer to one write in so many is lost; zero for none.
  package var lostAnswerOneIn: UInt64 = 0
  /// Until when nothing passes, by sender and receiver.
  private var cuts: [ObjectIdentifier: [ObjectIdentifier: Duration]] = [:]
  private var lags: [(client: String, topic: String, end: Duration, losesEvents: Bool)] = []
  /// The programs and resources whose next watch is too old.
  var expiredWatches: Set<[String]> = []
  /// By machine name. The process may be dead.
  private(set) var servers: [String: (process: SimulatedProcess, handle: HTTPListener.Handler)] = [:]
  /// The exchanges that servers are handling, by number.
  var exchanges: [Int: Exchange] = [:]
  package internal(set) var requestCount: Int = 0

  package init() {}

  /// The current process answers the requests to its machine.
  package func listen(_ handle: @escaping HTTPListener.Handler) {
    servers[world.current.machine.name] = (world.current, handle)
  }

  /// Ends a process at once. Its kernel resets its connections.
  package func kill(_ process: SimulatedProcess) {
    world.kill(process)
    for (_, exchange) in exchanges.sorted(by: { $0.key < $1.key }) { exchange.noteDeath(of: process) }
  }

  /// Blocks messages from `sender` to `receiver`, in that direction only.
  package func cut(from sender: SimulatedMachine, to receiver: SimulatedMachine, until end: Duration) {
    let end: Duration = max(end, endOfCut(from: sender, to: receiver))
    if sender !== receiver { cuts[ObjectIdentifier(sender), default: [:]][ObjectIdentifier(receiver)] = end }
  }

  /// Holds back the lists and watches of one resource for a program, so that one of its caches lags.
  ///
  /// - Parameter losesEvents: whether a watch that is held back falls out of the server's history, and never catches up.
  package func delay(_ topic: String, for client: String, until end: Duration, losesEvents: Bool = false) {
    lags = lags.filter { $0.end > world.uptime } + [(client, topic, end, losesEvents)]
  }

  func losesEvents(of topic: String, for client: SimulatedProcess) -> Bool {
    lags.contains { $0.losesEvents && $0.topic == topic && $0.client == client.name && $0.end > world.uptime }
  }

  func endOfCut(from sender: SimulatedMachine, to receiver: SimulatedMachine) -> Duration {
    cuts[ObjectIdentifier(sender)]?[ObjectIdentifier(receiver)] ?? .zero
  }

  func endOfLag(of topic: String, for client: SimulatedProcess) -> Duration {
    lags.lazy.filter { $0.topic == topic && $0.client == client.name }.map(\.end).max() ?? .zero
  }

  func happens(_ oneIn: UInt64) -> Bool { oneIn > 0 && world.dice.oneIn(oneIn) }

  func losesMessage() -> Bool { happens(lostOneIn) }

  /// When a write is sent; zero for no delay. Lease writes are never delayed, or no process would lead for long enough
  /// to write anything else.
  func departure(ofWriteTo path: @autoclosure () -> String, isDeletion: Bool = false) -> Duration {
    // Deletions are delayed more often, since they are rare and can't be undone.
    guard happens(isDeletion ? min(lateWriteOneIn, 2) : lateWriteOneIn), !path().contains("/leases") else {
      return .zero
    }
    return world.uptime + world.duration(.seconds(4) ... .seconds(60))
  }
}

/// One direction of one connection. Messages arrive in order.
struct Pipe {
  let network: Network
  let sender: SimulatedMachine
  let receiver: SimulatedMachine
  var lastArrival: Duration = .zero

  var reversed: Pipe { Pipe(network: network, sender: receiver, receiver: sender) }

  mutating func send(notBefore time: Duration = .zero, _ arrive: @escaping () -> Void) {
    let isLate: Bool = network.happens(network.lateOneIn)
    let latency: Duration =
      isLate ? world.duration(.milliseconds(100) ... .seconds(60)) : .microseconds(200 + world.dice.below(4_000))
    lastArrival = max(lastArrival, max(world.uptime, time, network.endOfCut(from: sender, to: receiver)) + latency)
    world.at(lastArrival, arrive)
  }
}
