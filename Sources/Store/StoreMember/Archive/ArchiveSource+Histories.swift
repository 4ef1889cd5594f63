import Archive
import Primitives

// Which history a command means. Clusters may share a folder, and each restore begins a history, so the choice never
// goes by the target alone: it stays among the histories of one cluster, and asks where that cluster isn't certain.

extension ArchiveSource {
  private func find(_ name: String?) -> ArchiveCatalog? {
    catalogs.first { ArchiveFile.folder(of: $0.history) == name }
  }

  /// The histories that a cluster had before it was restored, oldest first, and then its own.
  public func lineage(of catalog: ArchiveCatalog, scratch: Scratch) async throws -> [ArchiveCatalog] {
    func privateKeys(of catalog: ArchiveCatalog, at index: LogIndex) async throws -> Set<[UInt8]> {
      try await read(catalog, scratch: scratch) { reader in
        Set(try reader.attachments(at: index).files.filter { $0.key.hasSuffix(".key") }.values)
      }
    }
    let earlier: [ArchiveCatalog] = catalogs.filter {
      $0.history != catalog.history && !$0.spans.isEmpty && $0.precedes(catalog)
    }
    guard !earlier.isEmpty else { return [catalog] }
    let own: Set<[UInt8]> = try await privateKeys(of: catalog, at: .zero)
    var found: [ArchiveCatalog] = []
    for other in earlier {
      // A stand-alone store archives no keys.
      let keys: Set<[UInt8]> = try await privateKeys(of: other, at: LogIndex(.max))
      if keys == own || !keys.isDisjoint(with: own) { found.append(other) }
    }
    return found + [catalog]
  }

  /// Says that a history goes on in objects that the bucket's key can't read; nil if it doesn't.
  func newerUnderAnotherKey(than catalog: ArchiveCatalog) -> String? {
    guard let own = catalog.spans.last?.endRevision, let newest = foreignFiles[catalog.history]?.map(\.revision).max(),
      newest > own
    else { return nil }
    return
      "this key reaches revision \(own), but the history goes on to revision \(newest) under another encryption key"
  }

  /// Refuses a target for which another key is the better one.
  public func checkKey(for target: ArchiveTarget, in catalog: ArchiveCatalog, isRestore: Bool) throws {
    if isRestore, target == .latest, let newer = newerUnderAnotherKey(than: catalog) {
      throw StartFailure("\(newer): give that key, or settle for the older state with --to-revision")
    }
    guard !catalog.covers(target),
      ArchiveCatalog(history: catalog.history, files: foreignFiles[catalog.history] ?? []).covers(target)
    else { return }
    throw StartFailure("cannot go back to \(target): that moment is under another encryption key; give that key")
  }

  /// The history to read.
  ///
  /// - Parameters:
  ///   - named: the history that the user has named.
  ///   - own: that of the cluster on this machine.
  ///   - isRestore: whether the machine's own cluster may be an empty one that has taken the place of the lost one.
  public func catalog(
    for target: ArchiveTarget, named: String?, own: String? = nil, isRestore: Bool = false, scratch: Scratch
  ) async throws -> ArchiveCatalog {
    let otherKey: String =
      foreignObjects == 0
      ? "" : "; \(foreignObjects) objects are for another key than that of --etcd-s3-encryption-key-file, or for none"
    if let named {
      guard let catalog = find(named) else { throw StartFailure("\(name) has no history \(named)\(otherKey)") }
      return catalog
    }
    guard let newest = find(own) ?? catalogs.last else {
      throw StartFailure("\(name) holds no archived changes\(otherKey)")
    }
    let isCertain: Bool = find(own) != nil && !(isRestore && target == .latest)
    if isCertain, newest.covers(target) { return newest }
    let kin: [ArchiveCatalog] = try await lineage(of: newest, scratch: scratch)
    let others: [ArchiveCatalog] = catalogs.filter { other in
      !other.spans.isEmpty && !kin.contains { $0.history == other.history }
    }
    let candidates: [ArchiveCatalog] = newest.covers(target) ? [newest] : kin.filter { $0.covers(target) }
    guard isCertain || others.isEmpty, candidates.count <= 1 else {
      throw StartFailure(
        "\(name) has the histories of several clusters; choose one with --history: "
          + (kin + others).map { describe($0, own: own) }.joined(separator: ", "))
    }
    if candidates.isEmpty, let other = others.first(where: { $0.covers(target) }) {
      throw StartFailure(
        "cannot go back to \(target): the nearest moments that work are in the history \(describe(newest, own: own)). "
          + "The history \(describe(other, own: own)) has that moment, but may be another cluster's; --history chooses it"
      )
    }
    return candidates.first ?? kin.last { !$0.begins(after: target) } ?? kin[0]
  }

  private func describe(_ catalog: ArchiveCatalog, own: String?) -> String {
    let (id, spans): (String, [ArchiveCatalog.Span]) = (ArchiveFile.folder(of: catalog.history), catalog.spans)
    let owner: String = id == own ? "this machine's, " : ""
    guard let first = spans.first, let last = spans.last else { return "\(id) (\(owner)without a snapshot)" }
    return "\(id) (\(owner)from \(first.startTime.archiveTimeText) until \(last.endTime.archiveTimeText), "
      + "revision \(last.endRevision))"
  }
}
