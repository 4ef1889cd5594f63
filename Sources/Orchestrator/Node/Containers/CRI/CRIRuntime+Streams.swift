import CLinux
import CRIProto
import Glibc
import HTTP1Client
import HTTP2
import HTTPServer
import Linux
import NIOCore
import NIOPosix
import PluginRPC
import Primitives
import SwiftProtobuf

extension CRIRuntime {
  private func running(_ id: ContainerID) throws -> ContainerRecord {
    guard let container = container(id), container.phase == .running else {
      throw RuntimeError(.notFound, "container \(id) is not running")
    }
    return container.record
  }

  public func run(
    _ command: [String], in id: ContainerID, timeout: Duration, outputLimit: Int
  ) async throws -> (end: ExecEnd, output: [UInt8]) {
    _ = try running(id)
    let seconds = max(1, min(timeout, .seconds(Limits.longestSeconds)).components.seconds)
    let request = CRIExecSync.with { ($0.id, $0.command, $0.timeoutSeconds) = (id.rawValue, command, seconds) }
    do throws(RPCError) {
      let result: CRIExecResult = try await runtimeService.call(
        "ExecSync", request, timeout: .seconds(seconds) + Limits.request)
      return (.exited(result.exitCode), Array((Array(result.output) + Array(result.error)).prefix(outputLimit)))
    } catch {
      if error.code == .deadlineExceeded, outage == nil { throw ExecTimeout() }
      // The daemon's own failure says nothing about the container, and must not fail its probe.
      guard error.code == .unknown, !error.message.contains("not initialized") else { throw error }
      return (.failed(error.message), [])
    }
  }

  public func streams(of id: ContainerID, _ request: ExecRequest) async throws -> any RunningCommand {
    let record = try running(id)
    var request = request
    let url: CRIText
    if request.command.isEmpty {
      request.hasTerminal = record.hasTerminal
      request.hasError = request.hasError && !record.hasTerminal
      var attach = CRIAttach()
      (attach.id, attach.terminal) = (id.rawValue, request.hasTerminal)
      (attach.input, attach.output, attach.error) = (request.hasInput, request.hasOutput, request.hasError)
      url = try await query("Attach", attach)
    } else {
      var exec = CRIExec()
      (exec.id, exec.command, exec.terminal) = (id.rawValue, request.command, request.hasTerminal)
      (exec.input, exec.output, exec.error) = (request.hasInput, request.hasOutput, request.hasError)
      url = try await query("Exec", exec)
    }
    guard let target = HTTPTarget(url.value), !target.isSecure else {
      throw RuntimeError(.unavailable, "the container runtime's streaming server must speak plain HTTP")
    }
    let stream = try await Self.open { $0.connect(host: target.host, port: target.port) }
    do {
      let command = try await within(Limits.query) { [request] in try await RemoteCommand(stream, target, request) }
      guard let command else { throw RuntimeError(.unavailable, "no answer from \(target.origin)") }
      return command
    } catch {
      stream.close()
      throw error
    }
  }

  public func connect(to id: SandboxID, port: UInt16) async throws -> ByteStream {
    guard let sandbox = sandbox(id), sandbox.isReady else {
      throw RuntimeError(.notFound, "sandbox \(id) is not running")
    }
    let pid = sandbox.record.usesHostNetwork ? getpid() : process(in: id)
    let descriptor = try await Disk.onThread {
      let namespace = try Descriptor(opening: "/proc/\(pid ?? 0)/ns/net", O_RDONLY)
      let outcome = clinux_connect_in_network(namespace.number, port, Int32(Limits.query / .milliseconds(1)))
      return try SystemError.check(outcome, "connect to", "127.0.0.1:\(port)")
    }
    return try await Self.open { $0.withConnectedSocket(descriptor) }
  }

  private static func open(_ connect: (ClientBootstrap) -> EventLoopFuture<any Channel>) async throws -> ByteStream {
    let opening = ByteStream.Opening()
    let bootstrap = ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
      .channelOption(.autoRead, value: false)
      .channelOption(.allowRemoteHalfClosure, value: true)
      .channelInitializer { opening.initialize($0) }
    _ = try await connect(bootstrap).get()
    return try opening.stream
  }
}
