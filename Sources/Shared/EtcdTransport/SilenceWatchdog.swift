import Synchronization

/// Asks a silent stream for progress and cuts it where it stays silent, so that a frozen member can't
/// hold a watch for ever.
final class SilenceWatchdog: Sendable {
  private let heardAnything = Atomic<Bool>(false)
  /// A reader that is busy elsewhere hears nothing, however much the member sends.
  private let isReaderWaiting: Atomic<Bool> = Atomic(true)
  private let cut = Atomic<Bool>(false)
  private let task: Mutex<Task<Void, Never>?> = Mutex(nil)

  /// - Parameters:
  ///   - beginning: within which the server confirms the watch.
  ///   - limit: for which the stream may be silent later.
  init(stream: any CallStream, beginning: Duration, limit: Duration) {
    task.withLock {
      $0 = Task { [weak self] in
        guard (try? await Task.sleep(for: beginning)) != nil else { return }
        guard self?.heardAnything.load(ordering: .relaxed) == true else {
          self?.end(stream)
          return
        }
        var asked = false
        while (try? await Task.sleep(for: limit / 2)) != nil {
          guard let self else { return }
          if self.heardAnything.exchange(false, ordering: .relaxed) || !self.isReaderWaiting.load(ordering: .relaxed) {
            asked = false
          } else if asked {
            self.end(stream)
            return
          } else {
            asked = true
            do throws(StoreError) { try await stream.send([0x1A, 0x00]) } catch { return }
          }
        }
      }
    }
  }

  private func end(_ stream: any CallStream) {
    cut.store(true, ordering: .releasing)
    stream.cancel()
  }

  /// Whether the stream ended by this watchdog's doing, which looks to its reader like a call that its own task
  /// cancelled.
  var hasCut: Bool { cut.load(ordering: .acquiring) }

  func beginWaiting() { isReaderWaiting.store(true, ordering: .relaxed) }

  func heard() {
    heardAnything.store(true, ordering: .relaxed)
    isReaderWaiting.store(false, ordering: .relaxed)
  }

  func stop() { task.withLock { $0?.cancel() } }
}
