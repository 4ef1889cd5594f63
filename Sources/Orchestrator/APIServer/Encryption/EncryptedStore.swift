import EtcdTransport
import KubeAPI
import Primitives
import Synchronization

/// The store as the rest of the server sees it: values are encrypted on their way in, and decrypted on their way out.
/// What kube-apiserver wrote comes out as this server would have written it (`ForeignRecord`).
///
/// A value that can't be decrypted or read fails neither its page nor the watch, which other objects share. Its record comes
/// with the reason in the place of the value (`StoreRecord.decryptionFailure`), and fails whoever asks for it.
final class EncryptedStore: ObjectStore {
  /// What the reason stands behind. No JSON begins so.
  fileprivate static let failureMarker = Array("\0undecryptable:".utf8)

  private let store: any ObjectStore
  private let current: Mutex<EncryptionConfiguration>

  init(_ store: any ObjectStore, configuration: EncryptionConfiguration) {
    self.store = store
    current = Mutex(configuration)
  }

  var configuration: EncryptionConfiguration { current.withLock { $0 } }

  func replaceConfiguration(by configuration: EncryptionConfiguration) { current.withLock { $0 = configuration } }

  /// Whether the value at a key was written by another provider than the one that writes now. It asks the store only
  /// for resources that a rule names.
  func isStale(_ key: String) async throws(StoreError) -> Bool {
    let configuration = self.configuration
    guard !configuration.isEmpty, configuration.covers(Array(key.utf8)) else { return false }
    guard let record = try await store.get(key).record,
      case .value(_, let isStale) = configuration.read(record.value, at: record.key)
    else { return false }
    return isStale
  }

  // MARK: ObjectStore

  func read(_ query: StoreQuery) async throws(StoreError) -> StorePage {
    var page = try await store.read(query)
    if query.keysOnly { return page }
    let configuration = self.configuration
    for index in page.records.indices { Self.decrypt(&page.records[index], configuration) }
    return page
  }

  func swap(_ swap: StoreSwap) async throws(StoreError) -> StoreSwapOutcome {
    let configuration = self.configuration
    let sent = configuration.isEmpty ? swap : try Self.encrypted(swap, configuration)
    let outcome = try await store.swap(sent)
    guard case .conflict(var record?) = outcome else { return outcome }
    Self.decrypt(&record, configuration)
    return .conflict(current: record)
  }

  func watch(
    _ range: StoreRange, from revision: Revision, deliver: (StoreUpdate) async throws -> Void
  ) async throws {
    try await store.watch(range, from: revision) { update in
      guard case .changes(var changes) = update else { return try await deliver(update) }
      let configuration = self.configuration
      for index in changes.indices where changes[index].kind == .put {
        if Self.mayDiffer(changes[index].record, configuration) { Self.decrypt(&changes[index].record, configuration) }
      }
      try await deliver(.changes(changes))
    }
  }

  func currentRevision() async throws(StoreError) -> Revision { try await store.currentRevision() }
  func grantLease(seconds: Int64) async throws(StoreError) -> LeaseID { try await store.grantLease(seconds: seconds) }
  func compact(to revision: Revision) async throws(StoreError) { try await store.compact(to: revision) }

  // MARK: Values

  private static func mayDiffer(_ record: StoreRecord, _ configuration: EncryptionConfiguration) -> Bool {
    !configuration.isEmpty || record.value.starts(with: EncryptionProvider.marker) || ForeignRecord.isOne(record.value)
  }

  private static func decrypt(_ record: inout StoreRecord, _ configuration: EncryptionConfiguration) {
    guard mayDiffer(record, configuration) else { return }
    switch configuration.read(record.value, at: record.key) {
    case .value(let value, _): record.value = value
    case .undecryptable(let why):
      record.value = failureMarker + Array("decrypted: \(why)".utf8)
      return
    }
    guard ForeignRecord.isOne(record.value) else { return }
    do { record.value = try ForeignRecord.json(of: record.value, at: record.key) } catch {
      record.value = failureMarker + Array("read: \(error)".utf8)
    }
  }

  private static func encrypted(
    _ plain: StoreSwap, _ configuration: EncryptionConfiguration
  ) throws(StoreError) -> StoreSwap {
    var swap = plain
    do {
      if case .put(let value, let lease) = plain.change {
        swap.change = .put(value: try configuration.encrypt(value, at: plain.key), lease: lease)
      }
      swap.companions = try plain.companions.map { (companion: StoreSwap.Companion) throws -> StoreSwap.Companion in
        switch companion {
        case .claim(let key, let value): return .claim(key: key, value: try configuration.encrypt(value, at: key))
        case .replace(let key, let expected, let value):
          return .replace(key: key, expected: expected, value: try configuration.encrypt(value, at: key))
        case .release, .unwritten: return companion
        }
      }
    } catch {
      throw StoreError(.refused, "the object can't be encrypted: \(error)")
    }
    return swap
  }
}

extension StoreRecord {
  /// What is said of a record that `EncryptedStore` could not decrypt or read; nil for all others.
  var decryptionFailure: String? {
    guard value.first == 0, value.starts(with: EncryptedStore.failureMarker) else { return nil }
    let why = String(decoding: value.dropFirst(EncryptedStore.failureMarker.count), as: UTF8.self)
    return "the stored object \(String(decoding: key, as: UTF8.self)) can't be \(why)"
  }

  /// - Throws: 500 for a record that could not be decrypted.
  func checkDecrypted() throws(StatusError) {
    if let failure = decryptionFailure { throw .internalError(failure) }
  }
}
