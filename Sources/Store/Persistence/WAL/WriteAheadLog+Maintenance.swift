import Primitives

// Segments before and after their use. None of this is on the write path.

extension WriteAheadLog {
  /// Lets go of the entries through `index`, which a durable snapshot covers. Whole segments become
  /// free for reuse at once; nothing is written.
  ///
  /// Keep what followers may still ask for, and what the older snapshot that a member might fall back
  /// on still needs.
  public mutating func release(through index: LogIndex) {
    releasable = max(releasable, index)
    releaseSegments()
  }

  mutating func releaseSegments() {
    // Until a batch that replaces entries is on disk, the log without it needs what it replaces.
    if appends.contains(where: { $0.replaces }) { return }
    // As many as were put to use since segments were last released will be needed until the next time: to remove them and
    // fill new ones with zeros would write everything twice.
    let enough = max(settings.maximumSpareSegments, segmentsBegun)
    while segments.count > 1 {
      let segment = segments[0]
      if segment.generation >= durableGeneration { return }
      // Extents ascend by index and by segment alike, so the segment's own come first.
      let own = extents.partitioningIndex { $0.generation > segment.generation }
      if own > 0, extents[own - 1].last > releasable { return }
      extents.removeFirst(own)
      segments.removeFirst()
      segmentsBegun = 0
      if sizing.isRegular(segment.capacity), segment.capacity >= sizing.wanted, spares.count < enough,
        segment.generation > damagedGeneration
      {
        spares.append(Spare(path: segment.path, capacity: segment.capacity))
      } else {
        removals.append(segment.path)
      }
    }
  }

  /// The next piece of background work, nil if there is none or one is on its way. Ask after every
  /// append and release; perform it off the log's own thread; hand its result to ``completed(_:)``.
  public mutating func takeMaintenance() -> DiskJob? {
    guard maintenance == nil, failure == nil else { return nil }
    if !removals.isEmpty {
      let ticket = takeTicket()
      maintenance = (ticket, .remove(paths: removals))
      var operations = removals.map { FileOperation.remove(path: $0) }
      operations.append(.syncDirectory(path: directory))
      removals.removeAll()
      return DiskJob(ticket: ticket, operations: operations)
    }
    guard !markFile.exists || spares.count < settings.preparedSegments, preparationFailure == nil || mayRetryPreparation
    else { return nil }
    mayRetryPreparation = false
    let ticket = takeTicket()
    if !markFile.exists {
      maintenance = (ticket, .createMark)
      return DiskJob(ticket: ticket, operations: HighWaterMark.creation(at: markFile.path, in: directory))
    }
    let spare = Spare(path: takeFile(), capacity: sizing.wanted)
    maintenance = (ticket, .prepare(spare))
    return DiskJob(
      ticket: ticket,
      operations: [
        .allocate(path: spare.path, size: spare.capacity, isGentle: true), .syncDirectory(path: directory),
      ])
  }

  /// Ends a period over which the load is measured; call it twice a minute. A log that has become quiet replaces its
  /// large spares by small ones.
  public mutating func endLoadPeriod() {
    sizing.endPeriod()
    // On a full disk the spares are the reserve.
    guard sizing.isQuiet, preparationFailure == nil else { return }
    let wanted = sizing.wanted
    removals += spares.filter { $0.capacity > wanted }.map(\.path)
    spares.removeAll { $0.capacity > wanted }
  }

  /// Lets preparing be tried again after it failed. Call it now and then, every ten seconds say.
  public mutating func retryMaintenance() {
    if spares.count < settings.preparedSegments {
      mayRetryPreparation = true
    } else {
      preparationFailure = nil
    }
  }

  mutating func maintenanceCompleted(
    _ work: Maintenance, _ outcome: Result<[FileAnswer], PersistenceError>
  ) {
    maintenance = nil
    switch (work, outcome) {
    case (.prepare(let spare), .success):
      spares.append(spare)
      preparationFailure = nil
    case (.prepare(let spare), .failure(let error)):
      preparationFailure = error
      removals.append(spare.path)
      guard error.code == .diskFull else { break }
      sizing.reset()
      mayRetryPreparation = spare.capacity > sizing.wanted
    case (.createMark, .success):
      (markFile.exists, markFile.isStale, preparationFailure) = (true, true, nil)
    case (.createMark, .failure(let error)):
      preparationFailure = error
    case (.remove, .success):
      break
    case (.remove, .failure(let error)):
      // A file that stays is only space lost; the next start finds it and removes or uses it.
      preparationFailure = preparationFailure ?? error
    }
  }
}
