import APIServer
import ArgumentParser
import Primitives
import RequestHandlers

/// Encryption at rest, by kube-apiserver's flags.
struct APIServerEncryptionFlags: ParsableArguments {
  @Option(
    help: ArgumentHelp(
      """
      EncryptionConfiguration that says which resources are encrypted in the store (default: \
      DATA-DIR/pki/encryption-config.yaml, if it exists; that file is always reloaded when it changes).
      """, valueName: "file"))
  var encryptionProviderConfig: String?

  @Option(help: "Reload --encryption-provider-config when the file changes.")
  var encryptionProviderConfigAutomaticReload = false

  func apply(to configuration: inout KubeAPIServer.Configuration) throws {
    guard encryptionProviderConfig?.isEmpty != true else { throw UsageFailure("--encryption-provider-config is empty") }
    configuration.encryptionFile = encryptionProviderConfig
    configuration.reloadsEncryptionFile = encryptionProviderConfigAutomaticReload
  }
}
