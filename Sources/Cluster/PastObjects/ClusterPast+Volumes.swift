import Archive

extension ClusterPast {
  /// All archived versions of the cluster's PersistentVolumes. This replays the whole archive.
  public func volumeHistory(in archive: ClusterArchive) async throws -> VolumeHistory {
    let isWanted: @Sendable (String) -> Bool = { _ in true }
    let time: Int64 = archive.lineage.last?.spans.last?.endTime ?? 0
    return try await reduce(
      [(PastState.volumesPrefix, isWanted)], in: archive, into: VolumeHistory(),
      mark: { history, mark in
        switch mark {
        case .state(let isRestored): history.begin(after: isRestored ? .restore : .gap)
        case .end(let revision): history.end = (revision, time)
        }
      }, { $0.add($1) }
    ).outcome
  }

  /// The versions that a restore drops. This replays no more of the archive than that takes.
  public func volumeHistory(in archive: ClusterArchive, after restored: ClusterOutline) async throws -> VolumeHistory {
    guard let end = archive.lineage.last?.spans.last, end.endRevision <= restored.revision else {
      return try await volumeHistory(in: archive.from(revision: restored.revision))
    }
    var history: VolumeHistory = VolumeHistory()
    history.add(state: Array(restored.volumes.values), after: nil)
    history.end = (restored.revision, restored.time ?? end.endTime)
    return history
  }
}
