import KubeClient
import RequestHandlers

/// What an API server's metrics say about its encryption at rest.
struct EncryptionReport {
  /// The hash of the server's encryption configuration; empty if it has none.
  private(set) var hash: String = ""
  /// Whether it shares that configuration through the store. Servers of earlier releases don't.
  private(set) var isSharing: Bool = false
  private(set) var undecryptable: Int = 0
  /// Why it reported nothing.
  private(set) var failure: String?

  /// - Parameter connect: makes an administrator's client of one server.
  init(_ connect: () throws -> APIClient) async {
    do {
      let client = try connect()
      defer { client.reconnect() }
      let (status, text) = try await client.text("/metrics")
      if status != 200 { failure = "status \(status)" }
      for line in text.split(separator: "\n") {
        if line.hasPrefix("apiserver_encryption_config_controller_last_config_info{") {
          hash = line.split(separator: "\"").dropFirst().first.map(String.init) ?? ""
        } else if line.hasPrefix("apiserver_storage_undecryptable_objects ") {
          undecryptable = line.split(separator: " ").last.flatMap { Int($0) } ?? 0
        } else if line == SecretsKeyFile.sharingMetric + " 1" {
          isSharing = true
        }
      }
    } catch {
      failure = "\(error)"
    }
  }
}
