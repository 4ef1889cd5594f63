import CLinux
import Glibc

/// A program to start, and what it starts with.
///
/// Foundation's `Process` can't start a program in other namespaces, so this goes through `clinux_spawn`. The child
/// gets its three standard streams and no other descriptor.
public struct ChildProcess: Sendable {
  /// The program could not be started: the fork, a setup step in the child, or the exec failed.
  public struct Failure: Error, CustomStringConvertible {
    /// The kernel's error number.
    public let number: Int32

    public var description: String { String(cString: strerror(number)) }
  }

  /// The executable. It isn't searched for; see ``Executable/find(_:)``.
  public var path: String
  /// `argv[0]`; nil for `path`.
  public var name: String?
  public var arguments: [String]
  /// Entries of the form `NAME=value`; nil passes on the caller's environment.
  public var environment: [String]? = []
  public var directory: String?
  /// The child's standard streams; -1 is /dev/null.
  public var input: Int32 = -1
  public var output: Int32 = -1
  public var error: Int32 = -1
  /// `CLINUX_NEW_…` flags of namespaces to start it in.
  public var namespaces: Int32 = 0
  /// A descriptor of the mount namespace to start it in; -1 is the caller's.
  public var mountNamespace: Int32 = -1
  /// The same for the network namespace.
  public var networkNamespace: Int32 = -1
  /// Whether it gets a session of its own and becomes a child of init.
  public var isDetached = false
  /// Whether it gets a process group of its own, which the terminal's signals don't reach.
  public var hasOwnProcessGroup = false
  /// If the child has its own mount namespace: the paths under which its mounts propagate to the caller's namespace.
  public var sharedPaths: [String] = []

  public init(_ path: String, _ arguments: [String]) {
    self.path = path
    self.arguments = arguments
  }

  /// Starts it and returns its process id. The caller must reap a child that isn't detached.
  public func spawn() throws(Failure) -> pid_t {
    var pid: pid_t = 0
    let outcome = Self.withStrings([name ?? path] + arguments) { arguments in
      Self.withStrings(environment ?? []) { entries in
        path.withCString { path in
          Self.withOptional(directory) { directory in
            Self.withStrings(sharedPaths) { sharedPaths in
              var request = clinux_spawn_request(
                path: path, arguments: arguments, environment: entries, directory: directory,
                input: input, output: output, error: error, new_namespaces: namespaces,
                mount_namespace: mountNamespace, network_namespace: networkNamespace, is_detached: isDetached ? 1 : 0,
                is_apart: hasOwnProcessGroup ? 1 : 0, shared_paths: sharedPaths)
              if environment == nil { request.environment = UnsafePointer(environ) }
              return clinux_spawn(&request, &pid)
            }
          }
        }
      }
    }
    guard outcome == 0 else { throw Failure(number: -outcome) }
    return pid
  }

  /// Blocks until a child has ended, and reaps it.
  ///
  /// - Returns: its status as waitpid(2) gives it; 0 for success.
  @discardableResult
  public static func wait(for pid: pid_t) -> Int32 {
    var status: Int32 = 0
    while waitpid(pid, &status, 0) < 0, errno == EINTR {}
    return status
  }

  private static func withStrings(
    _ strings: [String], _ body: (UnsafePointer<UnsafeMutablePointer<CChar>?>) -> Int32
  ) -> Int32 {
    var pointers: [UnsafeMutablePointer<CChar>?] = strings.map { strdup($0) }
    defer { for pointer in pointers { free(pointer) } }
    pointers.append(nil)
    return pointers.withUnsafeBufferPointer { body($0.baseAddress!) }
  }

  private static func withOptional(
    _ string: String?, _ body: (UnsafePointer<CChar>?) -> Int32
  ) -> Int32 {
    guard let string else { return body(nil) }
    return string.withCString { body($0) }
  }
}
