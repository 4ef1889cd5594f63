import EtcdTransport
import KubeAPI
import Primitives

/// The store as the rest of the server sees it: values are encrypted on their way in, and decrypted on their way out.
/// What kube-apiserver wrote comes out as this server would have written it (`ForeignRecord`).
///
/// A value that can't be decrypted or parsed doesn't fail the page or the watch that it shares with other objects. Its
/// record carries the reason in place of the value (`StoreRecord.decryptionFailure`), and only requests for that object
/// fail.
package final class EncryptedStore: ObjectStore {
  /// The prefix of a failure reason that stands in for a value. No JSON begins with these bytes.
  fileprivate static let failureMarker = Array("\0undecryptable:".utf8)

  private static let secretsPrefix: [UInt8] = Array("/registry/secrets/".utf8)

  private let store: any ObjectStore
  package let keys: EncryptionKeys
  /// The heartbeats of a kube-apiserver that a watch has brought; see ``ForeignServers``.
  let foreignHeartbeats: (stream: AsyncStream<StoreRecord>, continuation: AsyncStream<StoreRecord>.Continuation) =
    AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))

  package init(_ store: any ObjectStore, keys: EncryptionKeys) {
    self.store = store
    self.keys = keys
  }

  package var configuration: EncryptionConfiguration { keys.current.configuration }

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

  /// Whether the value at a key is stale by the cluster's newest keys, or is in kube-apiserver's form.
  func needsMigration(_ key: String) async throws(StoreError) -> Bool {
    if keys.sharing != nil { try await keys.refresh() }
    guard let record: StoreRecord = try await store.get(key).record else { return false }
    // The write's swap fails for a record that has become unreadable, and the caller then gets the reason.
    guard case .value(let value, let isStale) = configuration.read(record.value, at: record.key) else { return true }
    return isStale || ForeignRecord.isOne(value)
  }

  // MARK: ObjectStore

  package func read(_ query: StoreQuery) async throws(StoreError) -> StorePage {
    var page = try await store.read(query)
    if !query.keysOnly { try await decrypt(&page.records) }
    return page
  }

  package func swap(_ swap: StoreSwap) async throws(StoreError) -> StoreSwapOutcome {
    var current = keys.current
    if !current.isReady { current = try await keys.becomeReady() }
    // Each further round follows a change of the cluster's configuration.
    while true {
      var sent = current.configuration.isEmpty ? swap : try Self.encrypted(swap, current.configuration)
      let fence = try fence(for: swap, current)
      if let fence { sent.companions.append(fence) }
      let outcome = try await store.swap(sent)
      switch outcome {
      case .conflict(let record?):
        var records = [record]
        try await decrypt(&records)
        return .conflict(current: records[0])
      case .taken(let taken) where taken.isEmpty && fence != nil:
        let latest = try await keys.refresh()
        if latest.recordRevision == current.recordRevision { return outcome }
        current = latest
      default: return outcome
      }
    }
  }

  package func watch(
    _ range: StoreRange, from revision: Revision, deliver: (StoreUpdate) async throws -> Void
  ) async throws {
    // The cache's watch includes the record, and brings a new key before the first value that was written with it.
    let recordKey = (keys.sharing?.record.keyBytes).flatMap { $0.starts(with: range.first) ? $0 : nil }
    if recordKey != nil { try await keys.refresh() }
    try await store.watch(range, from: revision) { update in
      guard case .changes(var changes) = update else { return try await deliver(update) }
      var configuration = self.configuration
      for index in changes.indices {
        if changes[index].record.key == recordKey {
          let record = changes[index].record
          keys.note(changes[index].kind == .put ? record : nil, at: record.modRevision)
          configuration = self.configuration
        } else if changes[index].kind == .put, Self.mayDiffer(changes[index].record, configuration) {
          if ForeignServers.isHeartbeat(changes[index].record, configuration) {
            foreignHeartbeats.continuation.yield(changes[index].record)
          }
          Self.decrypt(&changes[index].record, configuration)
        }
      }
      try await deliver(.changes(changes))
    }
  }

  package func currentRevision() async throws(StoreError) -> Revision { try await store.currentRevision() }
  package func grantLease(seconds: Int64) async throws(StoreError) -> LeaseID {
    try await store.grantLease(seconds: seconds)
  }
  package func renewLease(_ id: LeaseID) async throws(StoreError) -> Bool { try await store.renewLease(id) }
  package func compact(to revision: Revision) async throws(StoreError) { try await store.compact(to: revision) }

  // MARK: Keys that other servers change

  /// The condition that the cluster's configuration is still the one that encrypts this write. Nil for the many writes
  /// that are neither Secrets nor named by a rule.
  private func fence(
    for swap: StoreSwap, _ current: EncryptionKeys.Current
  ) throws(StoreError) -> StoreSwap.Companion? {
    guard case .put = swap.change, let record = keys.sharing?.record.keyBytes else { return nil }
    let isSecret = swap.key.starts(with: Self.secretsPrefix)
    if isSecret, let failure = current.failure, !current.configuration.encryptsSecrets {
      throw StoreError(.refused, "the Secret is not stored, since it might have to be encrypted: \(failure)")
    }
    guard isSecret || current.configuration.covers(swap.key) else { return nil }
    return .unwritten(prefix: record, since: current.recordRevision)
  }

  /// Decrypts what was read. At the first unknown key it asks the store for newer keys.
  private func decrypt(_ records: inout [StoreRecord]) async throws(StoreError) {
    var current = keys.current
    if !current.isReady { current = try await keys.becomeReady() }
    var mayRefresh = keys.sharing != nil
    for index in records.indices where Self.mayDiffer(records[index], current.configuration) {
      let stored = records[index]
      Self.decrypt(&records[index], current.configuration)
      guard mayRefresh, records[index].value.starts(with: Self.failureMarker) else { continue }
      mayRefresh = false
      current = try await keys.refresh()
      records[index] = stored
      Self.decrypt(&records[index], current.configuration)
    }
  }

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
        case .release, .unchanged, .unwritten: return companion
        }
      }
    } catch {
      throw StoreError(.refused, "the object can't be encrypted: \(error)").caused(by: error)
    }
    return swap
  }
}

extension StoreRecord {
  /// The error message for a record that `EncryptedStore` could not decrypt or parse; nil for any other record.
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
