import Foundation
import HostEnvironment
import KubeAPI
import Linux
import Primitives
import TextFiles

/// A program that a kubeconfig names to get the user's credentials, such as `aws eks get-token` or `kubelogin`.
///
/// Source: Kubernetes, "client-go credential plugins" and "Client Authentication (v1)".
struct ExecPlugin: Sendable, Equatable {
  enum Limits {
    static let outputBytes: Int = 1 << 20
    /// A person may have to sign in with a browser meanwhile.
    static let timeout: Duration = .seconds(300)
    /// How often a running plug-in is looked at.
    static let pollMilliseconds: Int32 = 20
  }

  enum InteractiveMode: String {
    case never = "Never"
    case ifAvailable = "IfAvailable"
    case always = "Always"
  }

  /// A token, a certificate with its key, or both.
  struct Credential: Sendable, Equatable {
    var token: String?
    var certificatePEM: [UInt8]?
    var keyPEM: [UInt8]?
    /// Nil: it is used until a server refuses it.
    var expiry: Timestamp?
  }

  static let apiVersions: [String] = ["client.authentication.k8s.io/v1", "client.authentication.k8s.io/v1beta1"]

  var apiVersion: String
  /// A path, or a name to look for in `PATH`.
  var command: String
  var arguments: [String]
  /// Added to the environment of this process.
  var environment: [String: String]
  var installHint: String?
  var interactiveMode: InteractiveMode
  /// The cluster information that is passed to the plug-in; nil if it gets none.
  var cluster: Value?
  var timeout: Duration = Limits.timeout

  /// Runs the program and blocks until it has ended. Its standard error is that of this process.
  func run() throws -> Credential {
    let isInteractive = interactiveMode != .never && isatty(STDIN_FILENO) == 1
    guard isInteractive || interactiveMode != .always else {
      throw failure("has interactiveMode: Always, but the standard input is not a terminal")
    }
    guard let path = command.contains("/") ? command : Executable.find(command), access(path, F_OK) == 0 else {
      throw failure("was not found" + (installHint.map { ". \($0)" } ?? ""))
    }
    var spec: Value = ["interactive": .bool(isInteractive)]
    if let cluster { spec["cluster"] = cluster }
    let request: Value = ["apiVersion": Value(apiVersion), "kind": "ExecCredential", "spec": spec]
    var variables = ProcessInfo.processInfo.environment.merging(environment) { _, own in own }
    variables["KUBERNETES_EXEC_INFO"] = request.jsonString
    var child = ChildProcess(path, arguments)
    child.environment = variables.map { "\($0.key)=\($0.value)" }
    child.input = isInteractive ? STDIN_FILENO : -1
    child.error = STDERR_FILENO
    return try credential(in: try output(of: child))
  }

  private func output(of child: ChildProcess) throws -> [UInt8] {
    var ends: [Int32] = [-1, -1]
    guard pipe(&ends) == 0 else { throw failure("can't be started: \(String(cString: strerror(errno)))") }
    // The write end stays open here: the plug-in's exit marks the end of its output, not EOF, because a browser that it
    // started may hold the pipe.
    defer { for end in ends { close(end) } }
    for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
    var child = child
    child.output = ends[1]
    let pid: pid_t
    do { pid = try child.spawn() } catch { throw failure("can't be started: \(error)").caused(by: error) }
    let deadline = MonotonicTime.now + timeout
    var output: [UInt8] = []
    var piece = [UInt8](repeating: 0, count: 16 << 10)
    var (status, hasEnded): (Int32, Bool) = (0, false)
    while output.count <= Limits.outputBytes, .now < deadline {
      var waiting = pollfd(fd: ends[0], events: Int16(POLLIN), revents: 0)
      if poll(&waiting, 1, hasEnded ? 0 : Limits.pollMilliseconds) > 0 {
        let count = read(ends[0], &piece, piece.count)
        output += piece.prefix(max(count, 0))
      } else if !hasEnded {
        hasEnded = waitpid(pid, &status, WNOHANG) != 0
      } else if status == 0 {
        return output
      } else {
        let signal = status & 0x7F
        throw failure(signal == 0 ? "failed with exit status \(status >> 8)" : "was killed by signal \(signal)")
      }
    }
    if !hasEnded {
      kill(pid, SIGKILL)
      ChildProcess.wait(for: pid)
    }
    throw failure(
      output.count > Limits.outputBytes
        ? "printed more than \(Limits.outputBytes >> 20) MiB" : "did not exit within \(timeout)")
  }

  private func credential(in output: [UInt8]) throws -> Credential {
    guard let text = try? TextFile.decode(output), let answer = try? Value(json: text),
      answer["kind"] == "ExecCredential", answer["apiVersion"].string == apiVersion
    else { throw failure("printed no ExecCredential of \(apiVersion) in JSON") }
    let status = answer["status"]
    func field(_ key: String) -> String? { status[key].string.flatMap { $0.isEmpty ? nil : $0 } }
    let credential = Credential(
      token: try field("token").map { try Kubeconfig.headerValue($0, of: "the token of \(command)") },
      certificatePEM: field("clientCertificateData").map { Array(PEM.normalized($0).utf8) },
      keyPEM: field("clientKeyData").map { Array(PEM.normalized($0).utf8) },
      expiry: status["expirationTimestamp"].timestamp)
    guard (credential.certificatePEM == nil) == (credential.keyPEM == nil),
      credential.token != nil || credential.keyPEM != nil
    else { throw failure("must print a token, or a certificate and its key") }
    guard credential.expiry != nil || status["expirationTimestamp"].isNull else {
      throw failure("printed an expirationTimestamp that is not an RFC 3339 time")
    }
    return credential
  }

  /// It shows neither arguments nor output: both hold secrets.
  private func failure(_ problem: String) -> Kubeconfig.Failure {
    Kubeconfig.Failure(description: "the kubeconfig's exec plug-in \(command) \(problem)")
  }
}
