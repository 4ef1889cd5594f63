import Foundation
import Logging
import TextFiles

/// The file that the encryption configuration comes from: read at the start, and followed if that is asked for.
struct EncryptionFile: Sendable {
  enum Limits {
    /// How often the file is read. A change counts when two readings agree: an editor may be halfway through.
    static let interval: Duration = .milliseconds(500)
  }

  /// Empty where there is neither a flag nor a data directory.
  private let path: String
  /// The file in the data directory need not be there, and is always followed.
  private let isDefault: Bool
  private let isFollowed: Bool
  private let logger: Logger

  init(_ configuration: KubeAPIServer.Configuration, logger: Logger) {
    path = configuration.encryptionFile ?? configuration.dataDirectory.map { "\($0)/pki/\(SecretsKeyFile.name)" } ?? ""
    isDefault = configuration.encryptionFile == nil
    isFollowed = !path.isEmpty && (isDefault || configuration.reloadsEncryptionFile)
    self.logger = logger
  }

  /// Reads the configuration to start with, and says in the log what it means.
  func load() throws(ConfigurationError) -> EncryptionConfiguration {
    var configuration = EncryptionConfiguration()
    if !isDefault || FileManager.default.fileExists(atPath: path) {
      do throws(ConfigurationError) {
        configuration = try EncryptionConfiguration(file: try ConfigurationField.bytes(ofFile: path))
      } catch {
        throw ConfigurationError("--encryption-provider-config \(path): \(error)")
      }
    }
    tell(configuration)
    return configuration
  }

  /// Takes up changes of the file until cancelled. A file that is wrong or gone leaves the keys as they are.
  func follow(for store: EncryptedStore, cache: WatchCache) async {
    guard isFollowed else { return }
    var previous: Result<[UInt8], ConfigurationError>?
    var handled: Result<[UInt8], ConfigurationError>?
    var refilledFor = store.configuration.hash
    while true {
      do { try await Task.sleep(for: Limits.interval) } catch { return }
      let found = Result { () throws(ConfigurationError) in try ConfigurationField.bytes(ofFile: path) }
      if found == previous, found != handled, TextFile.isOpenForWriting(path) != true {
        handled = found
        takeUp(found, for: store)
      }
      previous = found
      // The new keys may be the ones that were missing.
      let hash = store.configuration.hash
      if hash != refilledFor, cache.hasUndecryptable {
        refilledFor = hash
        cache.refill()
      }
    }
  }

  private func takeUp(_ file: Result<[UInt8], ConfigurationError>, for store: EncryptedStore) {
    if store.configuration.isEmpty, !FileManager.default.fileExists(atPath: path) { return }
    do throws(ConfigurationError) {
      let configuration = try EncryptionConfiguration(file: try file.get())
      guard configuration.hash != store.configuration.hash else { return }
      store.replaceConfiguration(by: configuration)
      tell(configuration)
    } catch {
      logger.error("the encryption configuration \(path) can't be used, and the one before it stays: \(error)")
    }
  }

  private func tell(_ configuration: EncryptionConfiguration) {
    guard !configuration.isEmpty else {
      return logger.notice(
        "encryption at rest is off: Secrets are stored in the clear. `martlet secrets-encrypt enable` turns it on")
    }
    logger.notice(
      configuration.encryptsSecrets
        ? "encryption at rest is on" : "encryption at rest is off for Secrets: they are written in the clear",
      metadata: ["file": "\(path)", "hash": "\(configuration.hash)", "writes": "\(configuration.summary)"])
  }
}
