import CLinux
import Glibc
import KubeAPI
import Linux
import Logging
import Primitives
import Synchronization

/// One of kubelet's credential provider plug-ins, with its cached answers: a program that reads an image's name on
/// standard input and prints registry passwords.
public final class CredentialProvider: Sendable {
  enum Limits {
    /// For one run, as in kubelet.
    static let timeout: Duration = .seconds(60)
    /// Polling holds no thread, so a plug-in that hangs delays only the pulls that need it.
    static let pollInterval: Duration = .milliseconds(20)
    /// The size limit for standard output, and separately for standard error.
    static let outputBytes: Int = 1 << 20
    static let loggedBytes: Int = 2_048
    static let cachedAnswers: Int = 1_024
  }

  private struct Answer {
    var credentials: [RegistryCredential]
    var expiry: ContinuousClock.Instant
  }

  let name: String
  private let program: ChildProcess
  private let patterns: [String]
  private let defaultCacheDuration: Duration
  private let apiVersion: String
  /// By repository, by registry, or under the empty key for all images.
  private let cache: Mutex<[String: Answer]> = Mutex([:])

  init(name: String, program: ChildProcess, patterns: [String], defaultCacheDuration: Duration, apiVersion: String) {
    self.name = name
    self.program = program
    self.patterns = patterns.map(RegistryCredential.place)
    self.defaultCacheDuration = defaultCacheDuration
    self.apiVersion = apiVersion
  }

  /// Asks the providers that match a repository. As in kubelet, a failure doesn't end the pull: the image may be public.
  ///
  /// - Returns: the credentials, and text to append to the error if the pull fails.
  public static func ask(_ providers: [CredentialProvider], for repository: String, logger: Logger?) async
    -> (credentials: [RegistryCredential], failures: String)
  {
    var (credentials, failures): ([RegistryCredential], String) = ([], "")
    for provider in providers {
      do { credentials += try await provider.credentials(for: repository, logger: logger) } catch {
        let failure = "credential provider \(provider.name): \(error)"
        logger?.warning("{error}", metadata: ["msg": "a credential provider failed", "error": "\(failure)"])
        failures += "; " + failure
      }
    }
    return (credentials, failures)
  }

  func credentials(for repository: String, timeout: Duration = Limits.timeout, logger: Logger? = nil) async throws
    -> [RegistryCredential]
  {
    guard patterns.contains(where: { RegistryCredential.matches($0, repository) }) else { return [] }
    let keys = [repository, String(repository.prefix { $0 != "/" }), ""]
    let cached = cache.withLock { cache in
      cache = cache.filter { $0.value.expiry > .now }
      return keys.compactMap { cache[$0] }.first
    }
    if let cached { return cached.credentials }
    let request: Value = [
      "kind": "CredentialProviderRequest", "apiVersion": Value(apiVersion), "image": Value(repository),
    ]
    return try accept(await run(input: request.json + [0x0A], timeout: timeout, logger: logger), keys: keys)
  }

  /// Checks and caches a response. Errors quote none of it: they end up in Events.
  private func accept(_ output: [UInt8], keys: [String]) throws -> [RegistryCredential] {
    guard let response = try? Value(json: output), response["kind"].string == "CredentialProviderResponse",
      response["apiVersion"].string == apiVersion
    else { throw ImageError(.corrupt, "the output is not a CredentialProviderResponse of \(apiVersion)") }
    guard let scope = ["Image", "Registry", "Global"].firstIndex(of: response["cacheKeyType"].string ?? "") else {
      throw ImageError(.corrupt, "cacheKeyType must be Image, Registry or Global")
    }
    let given = response["cacheDuration"]
    guard let duration = given.isNull ? defaultCacheDuration : GoDuration.parse(given.string ?? "") else {
      throw ImageError(.corrupt, "cacheDuration is not a duration")
    }
    let credentials = RegistryCredential.read(entries: response["auth"])
    cache.withLock { cache in
      guard duration > .zero, cache.count < Limits.cachedAnswers else { return }
      cache[keys[scope]] = Answer(credentials: credentials, expiry: .now + duration)
    }
    return credentials
  }

  // MARK: The process

  private func run(input: [UInt8], timeout: Duration, logger: Logger?) async throws -> [UInt8] {
    let (pid, pipes) = try await ImageStore.onThread { try self.start(input: input) }
    defer { for pipe in pipes { close(pipe) } }
    let deadline = ContinuousClock.now + timeout
    var outputs: [[UInt8]] = [[], []]
    var buffer = [UInt8](repeating: 0, count: 4_096)
    var status: Int32 = 0
    var hasEnded = false
    do {
      while !hasEnded {
        guard ContinuousClock.now < deadline else { throw ImageError(.unavailable, "timed out") }
        try await Task.sleep(for: Limits.pollInterval)
        hasEnded = waitpid(pid, &status, WNOHANG) != 0
        for (index, pipe) in pipes.enumerated() {
          while case let count = read(pipe, &buffer, 4_096), count > 0 {
            outputs[index] += buffer[..<count]
            guard outputs[index].count <= Limits.outputBytes else {
              throw ImageError(.refused, "printed more than \(Limits.outputBytes) bytes")
            }
          }
        }
      }
    } catch {
      if !hasEnded {
        kill(-pid, SIGKILL)
        Task { await ChildReaper().wait(for: pid) }
      }
      throw error
    }
    if status == 0 { return outputs[0] }
    let complaint = String(decoding: outputs[1].suffix(Limits.loggedBytes), as: UTF8.self).escapingControls
    logger?.warning(
      "credential provider {name} printed: {output}", metadata: ["name": "\(name)", "output": "\(complaint)"])
    let ending = status & 0x7F == 0 ? "status \(status >> 8)" : "signal \(status & 0x7F)"
    throw ImageError(.unavailable, "ended with \(ending); see the node's log")
  }

  /// - Returns: the process, and non-blocking pipes from its standard output and error, which the caller closes.
  private func start(input: [UInt8]) throws -> (pid_t, [Int32]) {
    var ends: [Int32] = [-1, -1]
    var opened: [Int32] = []
    defer { for number in opened { close(number) } }
    for _ in 0..<3 {
      try SystemError.check(clinux_pipe(&ends), "pipe")
      opened += ends
    }
    var child = program
    (child.input, child.output, child.error) = (opened[0], opened[3], opened[5])
    child.hasOwnProcessGroup = true
    let pipes = [opened[2], opened[4]]
    _ = fcntl(child.input, F_SETFL, 0)
    // An image's name is bounded, so the request fits the pipe's buffer.
    guard write(opened[1], input, input.count) == input.count else { throw SystemError("write") }
    let pid = try child.start()
    opened.removeAll(where: pipes.contains)
    return (pid, pipes)
  }
}
