import Foundation

/// A network namespace for one test, with only a loopback interface. Every port is free there, whatever other tests
/// run.
///
/// It is for members that must listen on the ports stored in their data. If the namespace can't be created (that needs
/// root), the machine's own network is used.
public final class PrivateNetwork {
  /// The process that keeps the namespace alive and identifies it; nil for the machine's own network.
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
