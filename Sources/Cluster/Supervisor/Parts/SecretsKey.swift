import ClusterPlan
import Diagnostics
import Glibc
import Linux
import Logging
import Machines
import Primitives
import RequestHandlers

/// `--secrets-encryption`: the steps of `martlet secrets-encrypt enable`, at a start that finds encryption off.
///
/// The key comes before the controllers, so that a new cluster stores no Secret unencrypted. Existing Secrets are
/// rewritten last, because an admission webhook may refuse that until its pods run.
struct SecretsKey: Part {
  /// How long each step waits for the API servers of all machines.
  private static let timeout: Duration = .seconds(60)
  /// A file in `pki` that exists until all Secrets are rewritten, so that the next start finishes an interrupted one.
  private static let pendingFile: String = "reencrypt-pending"

  let shape: ClusterShape

  private var pendingPath: String { "\(shape.directory)/pki/\(Self.pendingFile)" }

  /// A rehearsal would find the original's API servers, and a file that the user named is the user's to edit.
  private var isWanted: Bool {
    shape.options.flags.secretsEncryption && !shape.history.claim.isRehearsal
      && !shape.options.overrides("--encryption-provider-config", of: "apiserver")
  }

  private func steps() throws -> SecretsEncryption {
    var steps: SecretsEncryption = try SecretsEncryption(dataDirectory: shape.directory)
    steps.timeout = Self.timeout
    steps.report = { say("secrets encryption: {step}", metadata: ["step": "\($0)"]) }
    return steps
  }

  func start() async throws {
    guard isWanted, try !SecretsKeyFile(dataDirectory: shape.directory).encryptsSecrets else { return }
    do {
      var steps: SecretsEncryption = try steps()
      try await steps.catchUp()
      guard !steps.file.encryptsSecrets else { return }
      try SecretFiles(directory: shape.directory + "/pki").write(Self.pendingFile, "")
      try await steps.introduceKey(cipher: shape.options.flags.secretsEncryptionProvider)
    } catch { throw StartFailure("--secrets-encryption", cause: error) }
  }

  func waitUntilReady() async throws {}

  func finishStart() async throws {
    guard isWanted, Disk.exists(pendingPath) else { return }
    do {
      try await steps().rewriteSecrets()
      unlink(pendingPath)
    } catch {
      say("warning: older Secrets may still be stored unencrypted: {error}", metadata: ["error": "\(error)"])
    }
  }

  func stop() {}
}
