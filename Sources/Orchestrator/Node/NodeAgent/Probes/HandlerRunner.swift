import Containers
import Glibc
import HTTP1Client
import HostEnvironment
import KubeAPI
import KubeClient
import Linux
import NIOCore
import NIOPosix
import Primitives

/// Carries probes and lifecycle hooks out: runs a program, asks over HTTP or gRPC, connects.
///
/// Messages are worded as Kubernetes words them, because people search for them.
struct HandlerRunner: Sendable {
  enum Limits {
    /// The part of an answer or of a program's output that a message quotes, in bytes.
    static let outputBytes = 10 << 10
    /// How often a probe is tried before it counts as one that can't be carried out.
    static let attempts: Int = 3
    /// Kubernetes gives a hook no timeout. This one only keeps the wait finite.
    static let hook = Duration.seconds(24 * 3_600)
  }

  let runtime: any ContainerRuntime
  /// For the `User-Agent` of probes and hooks.
  var version: @Sendable () -> KubernetesVersion = { .oldest }

  // MARK: Probes

  private var probeAgent: String { "kube-probe/\(version())" }

  func probe(
    _ settings: ProbeSettings, _ container: ContainerID, address: String?
  ) async -> ProbeTracker.Outcome {
    for _ in 1..<Limits.attempts {
      let outcome: ProbeTracker.Outcome = await attempt(settings, container, address: address)
      guard case .unknown = outcome, !Task.isCancelled else { return outcome }
    }
    return await attempt(settings, container, address: address)
  }

  private func attempt(
    _ settings: ProbeSettings, _ container: ContainerID, address: String?
  ) async -> ProbeTracker.Outcome {
    let timeout = Duration.seconds(settings.timeoutSeconds)
    switch settings.handler {
    case .execute(let command): return await execute(command, container, timeout)
    case .http(let get):
      guard let port = get.port.number else { return Self.noPort(get.port) }
      return await http(get, address: address ?? "127.0.0.1", port: port, timeout)
    case .connect(let host, let port):
      guard let number = port.number else { return Self.noPort(port) }
      return await connect(host ?? address ?? "127.0.0.1", number, timeout)
    case .grpc(let port, let service):
      return await GRPCHealthCheck.run(
        host: address ?? "127.0.0.1", port: port, service: service, userAgent: probeAgent, timeout: timeout)
    case .sleep: return .unknown("probes do not support the sleep action")
    }
  }

  private static func noPort(_ port: ContainerHandler.Port) -> ProbeTracker.Outcome {
    .unknown("couldn't find port: \(port.text)")
  }

  private func execute(
    _ command: [String], _ container: ContainerID, _ timeout: Duration
  ) async -> ProbeTracker.Outcome {
    do {
      let (end, output) = try await runtime.run(
        command, in: container, timeout: timeout, outputLimit: Limits.outputBytes)
      switch end {
      case .exited(0): return .success
      case .exited: return .failure(String(decoding: output, as: UTF8.self))
      // A program that didn't start says nothing about the container's health.
      case .failed(let message): return .unknown(message)
      }
    } catch is ExecTimeout {
      let line: String = command.joined(separator: " ")
      return .failure("command timed out: \"\(line)\" timed out after \(timeout.components.seconds)s")
    } catch {
      return .unknown("\(error)")
    }
  }

  private func http(
    _ get: ContainerHandler.HTTPGet, address: String, port: Int, _ timeout: Duration
  ) async -> ProbeTracker.Outcome {
    var request = HTTPHandlerRequest(get, address: address, port: port, userAgent: probeAgent)
    request.offersHTTP2 = true
    let deadline: MonotonicTime = .now + timeout
    let response: IncomingResponse
    do {
      response = try await request.send(until: deadline)
    } catch {
      let target: HTTPTarget = request.target
      return .failure("Get \"\(target)\": \(Self.words(error, host: target.host, port: target.port))")
    }
    do {
      guard let body = try await HTTPHandlerRequest.body(of: response, limit: Limits.outputBytes, until: deadline)
      else { return .unknown("context deadline exceeded (Client.Timeout or context cancellation while reading body)") }
      switch response.status {
      case 200..<300: return .success
      case 300..<400: return .warning("Probe terminated redirects, Response body: \(body)")
      default: return .failure("HTTP probe failed with statuscode: \(response.status)")
      }
    } catch {
      return .unknown("unexpected EOF")
    }
  }

  /// A path and query as a request line may have them (RFC 3986). Escapes stay as they are, and a fragment is dropped.
  static func requestTarget(_ path: String) -> String {
    let bytes = Array(path.utf8.prefix { $0 != UInt8(ascii: "#") })
    var target = bytes.first == UInt8(ascii: "/") ? "" : "/"
    var isQuery = false
    for (index, byte) in bytes.enumerated() {
      isQuery = isQuery || byte == UInt8(ascii: "?")
      let hexDigits = bytes.dropFirst(index + 1).prefix(2).count { Character(Unicode.Scalar($0)).isHexDigit }
      let isUnfit: Bool = byte == UInt8(ascii: "%") ? hexDigits < 2 && !isQuery : "\"<>\\^`{|}".utf8.contains(byte)
      if byte <= 0x20 || byte >= 0x7F || isUnfit {
        target += (byte < 0x10 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)
      } else {
        target.unicodeScalars.append(Unicode.Scalar(byte))
      }
    }
    return target
  }

  private func connect(
    _ host: String, _ port: Int, _ timeout: Duration
  ) async -> ProbeTracker.Outcome {
    do {
      let channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
        .connectTimeout(TimeAmount(timeout)).connect(host: host, port: port).get()
      channel.close(promise: nil)
      return .success
    } catch {
      return .failure(Self.words(error, host: host, port: port))
    }
  }

  /// A failed connection in the words that Go's network library has for it.
  static func words(_ error: any Error, host: String, port: Int) -> String {
    let place = host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    let text = "\(error)"
    if let failure = error.firstCause(HookFailure.self) { return failure.description }
    if let error = error as? HTTPClientError, error.code == .timedOut {
      return "context deadline exceeded (Client.Timeout exceeded while awaiting headers)"
    }
    if isPlainHTTP(error) { return "http: server gave HTTP response to HTTPS client" }
    let attempt = error.firstCause(NIOConnectionError.self)?.connectionErrors.last?.error ?? error
    if let code = attempt.firstCause(IOError.self)?.errnoCode, [ECONNREFUSED, EHOSTUNREACH, ENETUNREACH].contains(code)
    {
      return "dial tcp \(place): connect: \(errorText(code).lowercased())"
    }
    if case .connectTimeout? = attempt.firstCause(ChannelError.self) { return "dial tcp \(place): i/o timeout" }
    if let error = error as? HTTPClientError, error.code == .connectionLost { return "EOF" }
    return "dial tcp \(place): \(text)"
  }

  private static func isPlainHTTP(_ error: any Error) -> Bool { (error as? HTTPClientError)?.reason == .notTLS }

  // MARK: Hooks

  /// Why a hook failed.
  struct HookFailure: Error, CustomStringConvertible {
    var description: String
  }

  /// Carries a lifecycle hook out; it takes as long as it takes, or until the task is cancelled.
  ///
  /// - Returns: a warning about a hook that has succeeded.
  @discardableResult
  func hook(
    _ handler: ContainerHandler, _ container: ContainerID, address: String?
  ) async throws -> PodLifecycle.Announcement? {
    switch handler {
    case .execute(let command):
      let (end, output) = try await runtime.run(
        command, in: container, timeout: Limits.hook, outputLimit: Limits.outputBytes)
      switch end {
      case .exited(0): return nil
      case .exited(let code):
        let text = String(decoding: output, as: UTF8.self)
        throw HookFailure(
          description: "command '\(command.joined(separator: " "))' exited with \(code): \(text)")
      case .failed(let message): throw HookFailure(description: message)
      }
    case .http(let get):
      guard let port = get.port.number else {
        throw HookFailure(description: "couldn't find port: \(get.port.text)")
      }
      var request = HTTPHandlerRequest(
        get, address: address ?? "127.0.0.1", port: port, userAgent: "kube-lifecycle/\(version())")
      do {
        try await complete(request)
        return nil
      } catch let error where Self.isPlainHTTP(error) {
        // Kubernetes before 1.26 ignored a hook's scheme, so there are manifests with the wrong one.
        request.dropTLS()
        try await complete(request)
        let server: String = request.target.authority
        return PodLifecycle.Announcement(
          isWarning: true, reason: "LifecycleHTTPFallback",
          message: "request to HTTPS lifecycle hook \(server) got HTTP response, retry with HTTP succeeded",
          container: "")
      }
    case .sleep(let seconds):
      try await Task.pause(until: MonotonicTime.after(seconds: max(0, seconds)))
      return nil
    case .connect, .grpc:
      throw HookFailure(description: "unsupported handler type for a lifecycle hook")
    }
  }

  /// A hook succeeds with any status. It lasts until its body has ended, as a server may report its progress there.
  private func complete(_ request: HTTPHandlerRequest) async throws {
    var request: HTTPHandlerRequest = request
    let deadline: MonotonicTime = .now + Limits.hook
    let response: IncomingResponse = try await request.send(until: deadline)
    if let length = Int(response.header("content-length") ?? ""), length > Limits.outputBytes { return }
    _ = try? await HTTPHandlerRequest.body(of: response, limit: Limits.outputBytes, until: deadline)
    try Task.checkCancellation()
  }
}
