import Primitives

/// A setting that is given on one machine and holds on all.
///
/// Every such setting travels the same way: it is one record in the store, which a machine replaces by compare-and-swap
/// and the others read. So two machines never overwrite each other's change, a machine that was away catches up, and a
/// snapshot has the setting. A conforming type declares only the record's key and format. A record with secrets is
/// encrypted by a ``Seal``.
///
/// `Docs/Architecture.md` lists the settings. Released builds read the same records, so keys and formats are fixed.
public protocol ClusterSetting: Sendable {
  associatedtype Content: Sendable

  var key: String { get }
  func decode(_ stored: [UInt8]) throws -> Content
  func encode(_ content: Content) throws -> [UInt8]
}

/// A connection to the settings' records: the store itself, or the API for machines that can't reach the store.
public protocol SettingsStore: Sendable {
  /// Reads linearizably. Nil where the record is absent.
  func setting(at key: String) async throws -> (value: [UInt8], revision: Revision)?
  /// Returns false unless the record is at `revision`; zero stands for an absent one.
  func replaceSetting(at key: String, revision: Revision, with value: [UInt8]) async throws -> Bool
}

extension ClusterSetting {
  /// The limit on compare-and-swap attempts. A retry only happens after another machine has written the record.
  private static var mostAttempts: Int { 16 }

  public func read(from store: some SettingsStore) async throws -> Content? {
    try await store.setting(at: key).map { try decode($0.value) }
  }

  /// Returns false if another machine has written since `revision`.
  public func write(_ content: Content, after revision: Revision, to store: some SettingsStore) async throws -> Bool {
    try await store.replaceSetting(at: key, revision: revision, with: encode(content))
  }

  /// Applies `change` to the newest content, and writes the result if it differs.
  ///
  /// After an error the write may still take effect, so `change` must give the same result when it is applied twice.
  ///
  /// - Parameters:
  ///   - absent: what a missing record means. Writing it is skipped.
  ///   - discardsDamage: treat a record that can't be decoded as `absent`, and overwrite it.
  @discardableResult
  public func update(
    in store: some SettingsStore, absent: Content? = nil, discardsDamage: Bool = false,
    _ change: (Content?) throws -> Content
  ) async throws -> Content where Content: Equatable {
    for _ in 0..<Self.mostAttempts {
      let stored: (value: [UInt8], revision: Revision)? = try await store.setting(at: key)
      var old: Content?
      do { old = try stored.map { try decode($0.value) } ?? absent } catch  where discardsDamage {}
      let new: Content = try change(old ?? absent)
      if new == old { return new }
      if try await write(new, after: stored?.revision ?? .zero, to: store) { return new }
    }
    throw StartFailure("cannot write \(key): other machines keep changing it")
  }
}
