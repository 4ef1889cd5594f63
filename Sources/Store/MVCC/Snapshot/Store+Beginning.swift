import Primitives

extension Store {
  /// Makes a restored store the first state of a new cluster, whose log begins at index 1.
  ///
  /// - Parameter bump: how many revisions to pass over. Unless it is zero, everything below the new
  ///   revision is compacted.
  /// - Throws: `.futureRevision` for a bump below zero or past the last revision there can be.
  public func beginAnew(bump: Int64) throws(ApplyError) {
    let (revision, overflow) = root.revision.addingReportingOverflow(bump)
    guard bump >= 0, !overflow else { throw .futureRevision }
    appliedIndex = .zero
    if bump == 0 { return }
    skip(to: revision)
  }

  /// Applies a `bump` command.
  func bumpRevision(_ body: UnsafeRawBufferPointer) throws(ApplyError) {
    var reader = ByteReader(body)
    guard let restored = try? reader.read(Int64.self), let revision = try? reader.read(Int64.self) else {
      throw .malformedRequest
    }
    guard restored == root.compactRevision else { throw .compacted }
    // Later writes must not overflow the revision.
    guard revision > root.revision, revision <= 1 << 62 else { throw .futureRevision }
    skip(to: revision)
  }

  private func skip(to revision: Int64) {
    root.revision = revision
    root.compactRevision = revision
    mix(.compact, UInt64(bitPattern: revision))
  }
}
