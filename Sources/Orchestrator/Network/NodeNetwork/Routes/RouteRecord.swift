import Glibc
import Linux
import Primitives

/// The file `routes`: the pod CIDRs of other nodes to which the agent has made routes, one a line.
///
/// Routes outlive the agent. This file distinguishes them from the machine's own routes when no API server is
/// available.
struct RouteRecord: Sendable {
  let directory: String

  private var path: String { directory + "/routes" }

  func read() -> Set<CIDR> {
    Set((NodeFiles.text(path) ?? "").split(separator: "\n").compactMap { CIDR(String($0)) })
  }

  func write(_ blocks: Set<CIDR>) throws(SystemError) {
    guard !blocks.isEmpty else {
      unlink(path)
      return
    }
    // No route outlives a reboot.
    try Disk.write(Array(blocks.map { "\($0)\n" }.sorted().joined().utf8), to: path, mode: 0o644, isDurable: false)
  }
}
