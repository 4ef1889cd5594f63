import Glibc
import Linux

/// Calls `body` with a path that leads to the same socket and fits into the 108 bytes of a socket address.
func withShortPath<Result>(_ path: String, _ body: (String) async throws -> Result) async throws -> Result {
  guard path.utf8.count >= 100, let slash = path.lastIndex(of: "/") else { return try await body(path) }
  let directory = try openDirectory(String(path[..<slash]))
  defer { close(directory) }
  return try await body("/proc/self/fd/\(directory)\(path[slash...])")
}

private func openDirectory(_ path: String) throws -> Int32 {
  try Descriptor(opening: path, O_RDONLY | O_DIRECTORY).release()
}
