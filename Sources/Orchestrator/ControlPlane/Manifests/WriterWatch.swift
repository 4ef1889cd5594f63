import Glibc

/// Knows by inotify(7) which files of some folders have been written to and not closed since.
///
/// It serves where `TextFile.isOpenForWriting` has no answer, as for another user's file when this process is not root.
/// It can't know of writes from before a folder was watched.
final class WriterWatch {
  private struct File: Hashable {
    var watch: Int32
    var name: String
  }

  /// The inotify descriptor. Negative if the user has too many inotify instances; then no file counts as being written.
  private let descriptor: Int32 = inotify_init1(Int32(IN_NONBLOCK | IN_CLOEXEC))
  /// By the folders' paths, each with a slash at its end.
  private var watches: [String: Int32] = [:]
  private var unclosed: Set<File> = []

  deinit { close(descriptor) }

  /// Watches these folders from now on, and no others.
  func watch(_ folders: [String]) {
    let mask = UInt32(IN_MODIFY | IN_CLOSE_WRITE | IN_DELETE | IN_MOVED_FROM | IN_MOVED_TO | IN_EXCL_UNLINK)
    let former = Set(watches.values)
    watches = [:]
    // A folder that is already watched keeps its watch descriptor.
    for folder in folders { watches[folder] = inotify_add_watch(descriptor, folder, mask) }
    for watch in former.subtracting(watches.values) { inotify_rm_watch(descriptor, watch) }
    readEvents()
  }

  func isBeingWritten(_ path: String) -> Bool {
    readEvents()
    guard let slash = path.lastIndex(of: "/"), let watch = watches[String(path[...slash])] else { return false }
    return unclosed.contains(File(watch: watch, name: String(path[slash...].dropFirst())))
  }

  private func readEvents() {
    var buffer = [UInt8](repeating: 0, count: 16 << 10)
    while case let count = read(descriptor, &buffer, buffer.count), count > 0 {
      var offset = 0
      while offset < count {
        let event = buffer.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: offset, as: inotify_event.self) }
        let start = offset + MemoryLayout<inotify_event>.size
        offset = start + Int(event.len)
        let name = String(decoding: buffer[start..<offset].prefix { $0 != 0 }, as: UTF8.self)
        note(event.mask, of: File(watch: event.wd, name: name))
      }
    }
  }

  private func note(_ mask: UInt32, of file: File) {
    if mask & UInt32(IN_Q_OVERFLOW) != 0 {
      // The lost events may be closes, and a file must not wait for ever.
      unclosed = []
    } else if mask & UInt32(IN_IGNORED) != 0 {
      unclosed = unclosed.filter { $0.watch != file.watch }
    } else if mask & UInt32(IN_MODIFY) == 0 {
      unclosed.remove(file)
    } else if unclosed.count < ManifestFolder.Limits.entries {
      unclosed.insert(file)
    }
  }
}
