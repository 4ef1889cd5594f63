import Diagnostics
import Foundation
import KubeAPI
import KubeClient
import Primitives
import RequestHandlers

/// The steps of `martlet secrets-encrypt`.
public struct SecretsEncryption {
  private typealias Reports = [(server: Kubeconfig.Server, report: EncryptionReport)]

  public private(set) var file: SecretsKeyFile
  /// How long a step waits for the API servers; nil where a user is there to interrupt it.
  public var timeout: Duration?
  public var report: (String) -> Void = printNow
  private let dataDirectory: String
  private let kubeconfig: Kubeconfig
  private let client: APIClient

  public init(dataDirectory: String) throws {
    self.dataDirectory = dataDirectory
    do {
      kubeconfig = try Kubeconfig(path: dataDirectory + "/kubeconfig")
      client = try APIClient(kubeconfig, userAgent: "martlet-secrets-encrypt")
      file = try SecretsKeyFile(dataDirectory: dataDirectory)
    } catch {
      throw StartFailure("\(error); --data-dir must be that of a control-plane machine").caused(by: error)
    }
  }

  public func printStatus() async throws {
    let reports = try await reports()
    print("Encryption Status: \(file.encryptsSecrets ? "Enabled" : "Disabled")")
    for (position, provider) in file.providers.enumerated() {
      print("  \(provider): \(position == 0 ? "writes and reads" : "reads")")
    }
    for (server, report) in reports {
      let lost = report.undecryptable > 0 ? "; it can't decrypt \(report.undecryptable) objects" : ""
      print("\(server): \(difference(report) ?? "has this configuration")\(lost)")
    }
  }

  /// Waits until this machine's file is the cluster's. A machine that has just started may be about to replace it.
  public mutating func catchUp() async throws {
    var pause = Pause(self)
    while let (server, own) = try await reports().first, own.isSharing {
      file = try SecretsKeyFile(dataDirectory: dataDirectory)
      if own.hash == file.hash, file.isPublished { return }
      try await pause.wait(for: ["\(server) hasn't loaded \(file.path); its log says why"])
    }
  }

  public mutating func introduceKey(cipher: String) async throws {
    guard SecretsKeyFile.ciphers.contains(cipher) else {
      throw UsageFailure("--provider must be one of \(SecretsKeyFile.ciphers.joined(separator: ", "))")
    }
    try await checkOtherFiles()
    let name = "key-\(Int(Date().timeIntervalSince1970))-\(UInt16.random(in: 1_000...9_999))"
    try file.addKey(named: name, cipher: cipher)
    try await waitForServers("Step 1 of 2: the key \(cipher):\(name) is enabled for decryption.")
    try file.promoteLastKey()
    try await waitForServers("Step 2 of 2: the key is used for encryption.")
  }

  public mutating func introduceIdentity() async throws {
    try await checkOtherFiles()
    try file.addIdentity()
    try await waitForServers("Step 1 of 2: unencrypted Secrets can be read.")
    try file.promoteLastKey()
    try await waitForServers("Step 2 of 2: Secrets are written unencrypted.")
  }

  /// Refuses if a server that doesn't share its configuration has a different one. This machine's file would be copied
  /// over that server's, and might lack one of its keys.
  private func checkOtherFiles() async throws {
    let reports = try await reports()
    let isShared = reports.first?.report.isSharing == true
    for (server, report) in reports
    where !(isShared && report.isSharing) && !report.hash.isEmpty && report.hash != file.hash {
      throw StartFailure(
        "\(server) uses a different encryption configuration than \(file.path). Give all control-plane machines the "
          + "file that has every key. A file named by --encryption-provider-config has to be edited instead")
    }
  }

  /// Rewrites every Secret, so that the API server re-encrypts those that were stored with another key.
  public func rewriteSecrets() async throws {
    try await waitForServers(nil)
    var (count, failures) = (0, 0)
    for secret in try await client.list(.secrets)["items"].elements {
      let key = ObjectKey(secret)
      do {
        try await client.patch(.secrets, namespace: key.namespace, name: key.name, .merge, [:])
        count += 1
      } catch let error as StatusError {
        if error.code == 404 { continue }
        failures += 1
        report("The Secret \(key) was not rewritten: \(error.message)")
      }
    }
    report("\(count) Secrets are stored with the provider \(file.providers.first ?? "identity").")
    guard failures == 0 else {
      throw StartFailure("\(failures) Secrets were not rewritten; `martlet secrets-encrypt reencrypt` tries again")
    }
    if file.encryptsSecrets { report("A backup must hold the keys in \(file.path); 'martlet snapshot save' does.") }
  }

  private func waitForServers(_ step: String?) async throws {
    if let step { report(step) }
    var pause = Pause(self)
    while true {
      guard try SecretsKeyFile(dataDirectory: dataDirectory).hash == file.hash else {
        throw StartFailure("the encryption configuration was changed concurrently; try again")
      }
      let reports = try await reports()
      let isShared = reports.first?.report.isSharing == true
      var waiting: [String] = []
      for (server, report) in reports {
        guard let difference = difference(report) else { continue }
        let needsCopy = report.failure == nil && !(isShared && report.isSharing)
        let advice = " and doesn't share it: upgrade that machine, or copy \(file.path) into pki/ of its data directory"
        waiting.append("\(server) \(difference)\(needsCopy ? advice : "")")
      }
      if waiting.isEmpty, !isShared || file.isPublished { return }
      try await pause.wait(for: waiting)
    }
  }

  /// Sleeps between polls, and prints the reasons for the wait once it gets long and whenever they change.
  private struct Pause {
    let timeout: Duration?
    let report: (String) -> Void
    private let began: ContinuousClock.Instant = .now
    private var rounds: Int = 0
    private var reported: [String] = []

    init(_ steps: SecretsEncryption) { (timeout, report) = (steps.timeout, steps.report) }

    mutating func wait(for reasons: [String]) async throws {
      if let timeout, .now - began > timeout {
        throw StartFailure(
          "timed out: \(reasons.isEmpty ? "the key wasn't published" : reasons.joined(separator: "; "))")
      }
      rounds += 1
      // Stay quiet at first: even this machine's API server needs a second.
      if rounds > 8, !reasons.isEmpty, reasons != reported {
        reported = reasons
        report("Waiting: \(reasons.joined(separator: "; ")).")
      }
      try await Task.sleep(for: .milliseconds(250))
    }
  }

  private func difference(_ report: EncryptionReport) -> String? {
    if let failure = report.failure { return "doesn't answer (\(failure))" }
    return report.hash == file.hash ? nil : "has another encryption configuration"
  }

  /// The reports of this machine's API server and of all servers behind the Service `kubernetes`.
  private func reports() async throws -> Reports {
    var servers = Array(kubeconfig.servers.prefix(1))
    let endpoints: Value
    do {
      endpoints = try await client.list(.endpoints, namespace: "default", fieldSelector: "metadata.name=kubernetes")
    } catch {
      throw StartFailure("the API server request failed; is the cluster running? \(error)").caused(by: error)
    }
    for subset in endpoints["items"][0]["subsets"].elements {
      for address in subset["addresses"].elements {
        let server = Kubeconfig.Server(host: address["ip"].string ?? "", port: subset["ports"][0]["port"].int ?? 0)
        if !servers.contains(server) { servers.append(server) }
      }
    }
    var reports: Reports = []
    for server in servers {
      var configuration = kubeconfig
      configuration.servers = [server]
      let report = await EncryptionReport { try APIClient(configuration, userAgent: "martlet-secrets-encrypt") }
      reports.append((server, report))
    }
    return reports
  }
}
