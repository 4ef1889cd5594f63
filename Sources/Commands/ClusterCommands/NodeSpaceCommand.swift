import ArgumentParser
import Linux
import Primitives
import Supervisor

/// `martlet node-space`: the network namespace of one of several nodes on a machine. Started by `martlet up`.
struct NodeSpaceCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "node-space", abstract: "Hold a node's network namespace (started by up).",
    shouldDisplay: false)

  @Option(help: "The node's address, in CIDR notation.")
  var address: String

  @Option(help: "The default gateway.")
  var gateway: String

  @Option(help: "Another address of the gateway.")
  var neighbour: String?

  func run() async throws {
    let parts = address.split(separator: "/")
    guard parts.count == 2, let own = IPAddress(v4: parts[0]), let length = Int(parts[1]),
      (1...32).contains(length), let router = IPAddress(v4: gateway)
    else { throw UsageFailure("--address and --gateway must be addresses") }
    do {
      try NodeSpace.configure(
        address: own, prefixLength: length, gateway: router, neighbour: neighbour.flatMap { IPAddress(v4: $0) })
    } catch {
      throw StartFailure(cause: error)
    }
    await TerminationSignal.wait()
  }
}
