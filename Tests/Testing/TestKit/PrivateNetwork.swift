import Foundation

/// A network of a test's own, of which it has the loopback: every port is free there, whoever else runs tests.
///
/// For members that must listen where their data says. Where the system gives no such network (it takes root), this is
/// the machine's own.
public final class PrivateNetwork {
  /// The process by which the network is known; nil for the machine's own network.
  private let holder: RunningProgram?

  public init() throws {
    // Released data names these ports. They are in the ephemeral range, where any outgoing connection could take one.
    let reserve = "echo 38000-38999 >/proc/sys/net/ipv4/ip_local_reserved_ports"
    let holder = try Program(path: "/usr/bin/unshare").start([
      "--net", "sh", "-c", "\(reserve); ip link set lo up && echo up && exec sleep infinity",
    ])
    _ = waitUntil(seconds: 10) { holder.output == "up\n" || !holder.isRunning }
    self.holder = holder.isRunning ? holder : nil
  }

  /// Starts a program in this network and leaves it running.
  public func start(
    _ program: Program, _ arguments: [String], environment: [String: String] = [:]
  ) throws -> RunningProgram {
    let (program, arguments) = inside(program, arguments)
    return try program.start(arguments, environment: environment)
  }

  /// Runs a program in this network to its end.
  public func run(
    _ program: Program, _ arguments: [String], environment: [String: String] = [:], seconds: Double = 30
  ) throws -> Program.Outcome {
    let (program, arguments) = inside(program, arguments)
    return try program.run(arguments, environment: environment, seconds: seconds)
  }

  private func inside(_ program: Program, _ arguments: [String]) -> (Program, [String]) {
    guard let holder else { return (program, arguments) }
    return (
      Program(path: "/usr/bin/nsenter"), ["--target", "\(holder.processID)", "--net", program.path] + arguments
    )
  }
}
