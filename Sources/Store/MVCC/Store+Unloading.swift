extension Store {
  /// An empty stand-in for this store, with no keys or leases. It is used while a snapshot is loaded, so that memory
  /// never holds two states, and while another thread applies an entry. It keeps the revisions, users and roles. Its
  /// views refuse every read.
  public func unloaded() -> Store {
    var empty = Root()
    empty.revision = root.revision
    empty.compactRevision = root.compactRevision
    empty.isUnloaded = true
    let store = Store(root: empty, arena: Arena(), stateHash: stateHash, appliedIndex: appliedIndex)
    store.auth = auth
    store.move = move
    store.counts = counts
    return store
  }
}

extension StoreView {
  /// - Throws: `.valueUnavailable` for a view of ``Store/unloaded()``.
  @inline(__always)
  public func checkLoaded() throws(ApplyError) {
    if published.root.isUnloaded { throw .valueUnavailable }
  }
}
