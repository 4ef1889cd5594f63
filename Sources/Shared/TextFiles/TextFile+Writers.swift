import Glibc

extension TextFile {
  /// Linux-specific fcntl(2) commands, which glibc declares only under `_GNU_SOURCE`.
  private static let setSignal: Int32 = 10
  private static let setLease: Int32 = 1_024

  /// Whether any process has the file open for writing, as a shell has during `helm template > app.yaml`.
  ///
  /// The kernel refuses a read lease on such a file. The lease is given up at once.
  ///
  /// - Returns: nil where the kernel doesn't say: the file is another user's and this process lacks `CAP_LEASE`, or it
  ///   lies on a network file system.
  public static func isOpenForWriting(_ path: String) -> Bool? {
    let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
    guard descriptor >= 0 else { return nil }
    defer { close(descriptor) }
    // A writer that comes during the lease raises a signal. The usual SIGIO would end the process; SIGURG is ignored.
    guard fcntl(descriptor, setSignal, SIGURG) == 0 else { return nil }
    guard fcntl(descriptor, setLease, F_RDLCK) != 0 else {
      // Release the lease explicitly. After a plain close, a child that another thread has just forked would still hold
      // it.
      _ = fcntl(descriptor, setLease, F_UNLCK)
      return false
    }
    return errno == EAGAIN && !isRemote(descriptor) ? true : nil
  }

  /// Whether the file is on NFS or SMB. They refuse a lease with the same error whenever their server has not granted
  /// one.
  private static func isRemote(_ descriptor: Int32) -> Bool {
    func lines(_ path: String) -> [[Substring]] {
      let text = (try? read(path, invalidBytes: .replace)) ?? ""
      return text.split(separator: "\n").map { $0.split(whereSeparator: \.isWhitespace) }
    }
    let id = lines("/proc/self/fdinfo/\(descriptor)").first { $0.first == "mnt_id:" }?.last
    let mount = lines("/proc/self/mountinfo").first { $0.first == id } ?? []
    return ["nfs", "nfs4", "cifs", "smb3"].contains(mount.drop { $0 != "-" }.dropFirst().first ?? "")
  }
}
