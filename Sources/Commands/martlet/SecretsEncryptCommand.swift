import APIServer
import ArgumentParser
import Foundation
import KubeAPI
import KubeClient

/// `martlet secrets-encrypt`: turns encryption at rest on and rotates its key while the cluster runs.
struct SecretsEncryptCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "secrets-encrypt",
    abstract: "Encrypt Secrets in the store, and rotate their key.",
    discussion: """
      Run it on a control-plane machine while the cluster runs. It changes DATA-DIR/pki/encryption-config.yaml in two \
      steps, and after each waits until every API server uses that file: copy it to the other control-plane machines \
      when it says so. It may be interrupted and begun again. Old keys stay in the file, for backups.
      """,
    subcommands: [Status.self, Enable.self, RotateKeys.self, Reencrypt.self])

  struct Place: ParsableArguments {
    @Option(help: ArgumentHelp(DataDirectory.controlPlaneHelp))
    var dataDir: String?

    var directory: String { DataDirectory.controlPlane(dataDir) }
  }

  struct NewKey: ParsableArguments {
    @Option(help: "The new key's cipher: aescbc, aesgcm or secretbox.")
    var provider = "aescbc"
  }

  struct Status: AsyncParsableCommand {
    static let configuration = CommandConfiguration(abstract: "Tell the keys, and whether all API servers have them.")
    @OptionGroup var place: Place

    func run() async throws { try await SecretsEncryption(dataDirectory: place.directory).printStatus() }
  }

  struct Enable: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Make a key unless there is one, and encrypt all Secrets.")
    @OptionGroup var place: Place
    @OptionGroup var key: NewKey

    func run() async throws {
      var encryption = try SecretsEncryption(dataDirectory: place.directory)
      if !encryption.file.encryptsSecrets { try await encryption.introduceKey(cipher: key.provider) }
      try await encryption.rewriteSecrets()
    }
  }

  struct RotateKeys: AsyncParsableCommand {
    static let configuration = CommandConfiguration(abstract: "Make a new key, and encrypt all Secrets with it.")
    @OptionGroup var place: Place
    @OptionGroup var key: NewKey

    func run() async throws {
      var encryption = try SecretsEncryption(dataDirectory: place.directory)
      try await encryption.introduceKey(cipher: key.provider)
      try await encryption.rewriteSecrets()
    }
  }

  struct Reencrypt: AsyncParsableCommand {
    static let configuration = CommandConfiguration(abstract: "Store all Secrets anew by the file's first provider.")
    @OptionGroup var place: Place

    func run() async throws { try await SecretsEncryption(dataDirectory: place.directory).rewriteSecrets() }
  }
}

/// The steps of `martlet secrets-encrypt`.
private struct SecretsEncryption {
  /// What an API server tells in its metrics.
  private struct Report {
    var server: Kubeconfig.Server
    /// Of its encryption configuration; empty for none.
    var hash = ""
    var undecryptable = 0
    /// Why it told nothing.
    var failure: String?
  }

  private(set) var file: SecretsKeyFile
  private let kubeconfig: Kubeconfig
  private let client: APIClient

  init(dataDirectory: String) throws {
    do {
      kubeconfig = try Kubeconfig(path: dataDirectory + "/kubeconfig")
      client = try APIClient(kubeconfig, userAgent: "martlet-secrets-encrypt")
      file = try SecretsKeyFile(dataDirectory: dataDirectory)
    } catch {
      throw StartFailure("\(error); --data-dir must be that of a control-plane machine")
    }
  }

  func printStatus() async throws {
    let reports = try await reports()
    print("Encryption Status: \(file.encryptsSecrets ? "Enabled" : "Disabled")")
    for (position, provider) in file.providers.enumerated() {
      print("  \(provider): \(position == 0 ? "writes and reads" : "reads")")
    }
    for report in reports {
      let lost = report.undecryptable > 0 ? "; it can't decrypt \(report.undecryptable) objects" : ""
      print("\(report.server): \(difference(report) ?? "has this configuration")\(lost)")
    }
  }

  mutating func introduceKey(cipher: String) async throws {
    guard SecretsKeyFile.ciphers.contains(cipher) else {
      throw UsageFailure("--provider must be one of \(SecretsKeyFile.ciphers.joined(separator: ", "))")
    }
    // This file would replace the others: it must not lack a key that they have.
    if let other = try await reports().first(where: { !$0.hash.isEmpty && $0.hash != file.hash }) {
      throw StartFailure(
        "\(other.server) uses another encryption configuration than \(file.path). Give all control-plane machines the "
          + "file that has every key. A file named by --encryption-provider-config has to be edited instead")
    }
    let name = "key-\(Int(Date().timeIntervalSince1970))-\(UInt16.random(in: 1_000...9_999))"
    try file.addKey(named: name, cipher: cipher)
    try await waitForServers("Step 1 of 2: the key \(cipher):\(name) reads.")
    try file.promoteLastKey()
    try await waitForServers("Step 2 of 2: it writes.")
  }

  /// Reads and writes every Secret: the API server stores those anew that another key has written.
  func rewriteSecrets() async throws {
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
        say("The Secret \(key) was not stored anew: \(error.message)")
      }
    }
    say("\(count) Secrets are stored by \(file.providers.first ?? "identity").")
    guard failures == 0 else {
      throw StartFailure("\(failures) Secrets are as they were; `martlet secrets-encrypt reencrypt` tries again")
    }
    if file.encryptsSecrets { say("Keep a copy of \(file.path): without it they are lost.") }
  }

  private func waitForServers(_ step: String?) async throws {
    if let step { say(step) }
    var told: [String] = []
    var rounds = 0
    while true {
      let waiting = try await reports().compactMap { report in difference(report).map { "\(report.server) \($0)" } }
      if waiting.isEmpty { return }
      rounds += 1
      // This machine's server takes a second by itself.
      if rounds > 8, waiting != told {
        told = waiting
        say("Waiting: \(waiting.joined(separator: "; ")). Copy \(file.path) into pki/ of its data directory.")
      }
      try await Task.sleep(for: .milliseconds(250))
    }
  }

  private func difference(_ report: Report) -> String? {
    if let failure = report.failure { return "doesn't answer (\(failure))" }
    return report.hash == file.hash ? nil : "has another configuration"
  }

  /// Of this machine's API server, and of all behind the Service `kubernetes`.
  private func reports() async throws -> [Report] {
    var servers = Array(kubeconfig.servers.prefix(1))
    let endpoints: Value
    do {
      endpoints = try await client.list(.endpoints, namespace: "default", fieldSelector: "metadata.name=kubernetes")
    } catch {
      throw StartFailure("the API server can't be asked; does the cluster run? \(error)")
    }
    for subset in endpoints["items"][0]["subsets"].elements {
      for address in subset["addresses"].elements {
        let server = Kubeconfig.Server(host: address["ip"].string ?? "", port: subset["ports"][0]["port"].int ?? 0)
        if !servers.contains(server) { servers.append(server) }
      }
    }
    var reports: [Report] = []
    for server in servers { reports.append(await report(of: server)) }
    return reports
  }

  private func report(of server: Kubeconfig.Server) async -> Report {
    var report = Report(server: server)
    var configuration = kubeconfig
    configuration.servers = [server]
    do {
      let client = try APIClient(configuration, userAgent: "martlet-secrets-encrypt")
      defer { client.reconnect() }
      let (status, text) = try await client.text("/metrics")
      if status != 200 { report.failure = "status \(status)" }
      for line in text.split(separator: "\n") {
        if line.hasPrefix("apiserver_encryption_config_controller_last_config_info{") {
          report.hash = line.split(separator: "\"").dropFirst().first.map(String.init) ?? ""
        } else if line.hasPrefix("apiserver_storage_undecryptable_objects ") {
          report.undecryptable = line.split(separator: " ").last.flatMap { Int($0) } ?? 0
        }
      }
    } catch {
      report.failure = "\(error)"
    }
    return report
  }

  /// At once, also into a pipe: whoever reads it may have to act before the next line comes.
  private func say(_ line: String) { _ = LogFile.write(line + "\n", to: STDOUT_FILENO) }
}
