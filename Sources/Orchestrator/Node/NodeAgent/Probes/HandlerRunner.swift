import Containers
import Glibc
import HTTP1Client
import HostEnvironment
import KubeAPI
import KubeClient
import Linux
import NIOCore
import NIOPosix
import NIOSSL
import Primitives
import TLSTrust

/// Carries probes and lifecycle hooks out: runs a program, asks over HTTP or gRPC, connects.
///
/// Messages are worded as Kubernetes words them, because people search for them.
struct HandlerRunner: Sendable {
  enum Limits {
    /// The part of an answer or of a program's output that a message quotes, in bytes.
    static let outputBytes = 10 << 10
    static let redirects = 10
    /// How long a hook waits for a connection. The answer to its request takes as long as it takes.
    static let hookConnection = Duration.seconds(10)
    /// What "as long as it takes" means to a clock.
    static let hook = Duration.seconds(24 * 3_600)
  }

  let runtime: any ContainerRuntime
  /// For the `User-Agent` of probes and hooks.
  var version: @Sendable () -> KubernetesVersion = { .oldest }

  // MARK: Probes

  func probe(
    _ settings: ProbeSettings, _ container: ContainerID, address: String?
  ) async -> ProbeTracker.Outcome {
    let timeout = Duration.seconds(settings.timeoutSeconds)
    switch settings.handler {
    case .execute(let command): return await execute(command, container, timeout)
    case .http(let get):
      guard let port = get.port.number else { return Self.noPort(get.port) }
      return await http(get, host: get.host ?? address ?? "127.0.0.1", port: port, timeout)
    case .connect(let host, let port):
      guard let number = port.number else { return Self.noPort(port) }
      return await connect(host ?? address ?? "127.0.0.1", number, timeout)
    case .grpc(let port, let service):
      return await GRPCHealthCheck.run(
        host: address ?? "127.0.0.1", port: port, service: service, timeout: timeout)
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
      case .failed(let message): return .failure(message)
      }
    } catch is ExecTimeout {
      return .failure("command \"\(command.joined(separator: " "))\" timed out")
    } catch {
      return .unknown("\(error)")
    }
  }

  private func http(
    _ get: ContainerHandler.HTTPGet, host: String, port: Int, _ timeout: Duration
  ) async -> ProbeTracker.Outcome {
    var target = HTTPTarget(isSecure: get.isSecure, host: host, port: port, path: Self.requestTarget(get.path))
    let deadline = MonotonicTime.now + timeout
    for _ in 0...Limits.redirects {
      do {
        let answer = try await self.answer(
          target, get.headers, timeout: deadline - MonotonicTime.now)
        if (300..<400).contains(answer.status), let location = answer.location {
          // Elsewhere is not the container's affair; that it sent us there is an answer.
          guard let next = target.following(location), next.host == host else {
            return .warning("Probe terminated redirects, Response body: \(answer.text)")
          }
          target = next
          continue
        }
        return (200..<400).contains(answer.status)
          ? .success : .failure("HTTP probe failed with statuscode: \(answer.status)")
      } catch {
        return .failure("Get \"\(target)\": \(Self.words(error, host: target.host, port: target.port))")
      }
    }
    return .failure("Get \"\(target)\": stopped after \(Limits.redirects) redirects")
  }

  private func answer(
    _ target: HTTPTarget, _ headers: [ContainerHandler.Header], timeout: Duration
  ) async throws -> (status: Int, location: String?, text: String) {
    let response = try await ask(
      target, headers, userAgent: "kube-probe/\(version())", connectTimeout: timeout, timeout: timeout)
    let location = response.header("location")
    // Only of a redirect does anybody read the text; one that doesn't end in time is left out.
    let text = location == nil ? [] : await Self.text(of: response, timeout: timeout)
    return (response.status, location, String(decoding: text, as: UTF8.self))
  }

  private func ask(
    _ target: HTTPTarget, _ headers: [ContainerHandler.Header], userAgent: String, connectTimeout: Duration,
    timeout: Duration
  ) async throws -> IncomingResponse {
    if let header = headers.first(where: { $0.value.utf8.contains { $0 < 0x20 && $0 != 0x09 } }) {
      throw HookFailure(description: "net/http: invalid header field value for \"\(header.name)\"")
    }
    // A probe asks whether somebody answers, not who it is.
    let tls: TLSConfiguration? = target.isSecure ? .client(verifies: false) : nil
    var settings = HTTPConnectionPool.Settings(host: target.host, port: target.port, tls: tls)
    settings.connectTimeout = TimeAmount(max(connectTimeout, .milliseconds(1)))
    settings.idleConnections = 0
    let pool = try HTTPConnectionPool(settings: settings)
    var fields: [(name: String, value: String)] = headers.map { ($0.name, $0.value) }
    func setDefault(_ name: String, _ value: String) {
      if !fields.contains(where: { $0.name.lowercased() == name.lowercased() }) {
        fields.append((name, value))
      }
    }
    setDefault("User-Agent", userAgent)
    setDefault("Accept", "*/*")
    setDefault("Connection", "close")
    return try await pool.send(
      // A redirect's location may be unescaped, too.
      OutgoingRequest(method: "GET", target: Self.requestTarget(target.path), headers: fields),
      headTimeout: TimeAmount(max(timeout, .milliseconds(1))), isRepeatable: false)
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

  /// The body of a response; empty if it is too long, or doesn't come in time.
  private static func text(of response: IncomingResponse, timeout: Duration) async -> [UInt8] {
    await within(timeout) { (try? await response.body.collect(limit: Limits.outputBytes)) ?? [] } ?? []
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
    if error is HookFailure { return text }
    if let error = error as? HTTPClientError, error.code == .timedOut {
      return "context deadline exceeded (Client.Timeout exceeded while awaiting headers)"
    }
    let attempt = error.firstCause(NIOConnectionError.self)?.connectionErrors.last?.error ?? error
    if let code = attempt.firstCause(IOError.self)?.errnoCode, [ECONNREFUSED, EHOSTUNREACH, ENETUNREACH].contains(code)
    {
      return "dial tcp \(place): connect: \(errorText(code).lowercased())"
    }
    if case .connectTimeout? = attempt.firstCause(ChannelError.self) { return "dial tcp \(place): i/o timeout" }
    if let error = error as? HTTPClientError, error.code == .connectionLost { return "EOF" }
    return "dial tcp \(place): \(text)"
  }

  // MARK: Hooks

  /// Why a hook failed.
  struct HookFailure: Error, CustomStringConvertible {
    var description: String
  }

  /// Carries a lifecycle hook out; it takes as long as it takes, or until the task is cancelled.
  func hook(_ handler: ContainerHandler, _ container: ContainerID, address: String?) async throws {
    switch handler {
    case .execute(let command):
      let (end, output) = try await runtime.run(
        command, in: container, timeout: Limits.hook, outputLimit: Limits.outputBytes)
      switch end {
      case .exited(0): return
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
      var target = HTTPTarget(
        isSecure: get.isSecure, host: get.host ?? address ?? "127.0.0.1", port: port,
        path: Self.requestTarget(get.path))
      for _ in 0...Limits.redirects {
        let response = try await ask(
          target, get.headers, userAgent: "kube-lifecycle/\(version())", connectTimeout: Limits.hookConnection,
          timeout: Limits.hook)
        // Any answer will do, as in Kubernetes: the request has been made.
        guard (300..<400).contains(response.status),
          let next = response.header("location").flatMap({ target.following($0) }), next.host == target.host
        else { return }
        target = next
      }
      throw HookFailure(description: "stopped after \(Limits.redirects) redirects")
    case .sleep(let seconds):
      try await Task.pause(until: MonotonicTime.after(seconds: max(0, seconds)))
    case .connect, .grpc:
      throw HookFailure(description: "unsupported handler type for a lifecycle hook")
    }
  }
}
