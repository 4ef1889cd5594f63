import Containers
import Glibc
import HostEnvironment
import Linux

/// Keeps a second agent, or a cleanup, out of a data directory. The kernel releases it however the process ends.
final class AgentLock: Sendable {
  /// How long to wait for an exiting agent to release the lock.
  private static let patience = Duration.seconds(15)

  private let descriptor: Int32

  /// - Throws: ``RuntimeError`` if another process keeps the lock.
  init(directory: String) async throws {
    // Lock a directory, because a lock file couldn't be created on a full disk.
    let descriptor = try Descriptor(opening: directory + "/runtime", O_RDONLY | O_DIRECTORY).release()
    let deadline = MonotonicTime.now + Self.patience
    // On a file system without locks, `flock` fails with another error, and the agent runs without the lock.
    while flock(descriptor, LOCK_EX | LOCK_NB) != 0, errno == EWOULDBLOCK {
      guard MonotonicTime.now < deadline, (try? await Task.pause(for: .milliseconds(50))) != nil else {
        close(descriptor)
        throw RuntimeError(.unavailable, "another 'martlet node' uses \(directory): stop it first")
      }
    }
    self.descriptor = descriptor
  }

  deinit { close(descriptor) }
}
