import CLinux
import Foundation
import Linux
import Primitives
import Synchronization

/// Finds a pod's network namespace by its address, whichever runtime and plug-in have made it.
final class PodNamespaces: Sendable {
  /// For each address of the last call, a process in its namespace; nil if the search found none.
  private let known: Mutex<[IPAddress: pid_t?]> = Mutex([:])

  /// Runs `work` in the network of each of the pods that it finds, until that returns true. Blocks, and leaves the
  /// calling thread in some namespace, so the thread must end afterwards.
  func visit(_ addresses: [IPAddress], until work: (IPAddress) -> Bool) {
    var processes: [IPAddress: pid_t?] = known.withLock { $0 }.filter { addresses.contains($0.key) }
    if processes.count < Set(addresses).count { processes = Self.search(for: addresses) }
    for address in addresses {
      guard let pid = processes[address] ?? nil else { continue }
      if !Self.addresses(inNetworkOf: pid).contains(address) {
        processes.removeValue(forKey: address)
      } else if work(address) {
        break
      }
    }
    known.withLock { $0 = processes }
  }

  /// Enters the namespace.
  private static func addresses(inNetworkOf pid: pid_t) -> [IPAddress] {
    guard let namespace = NetworkNamespace(of: pid) else { return [] }
    let isEntered: Bool = withExtendedLifetime(namespace) {
      clinux_setns(namespace.descriptor, CLINUX_NEW_NETWORK) == 0
    }
    return isEntered ? LocalAddresses.all().map(\.address) : []
  }

  private static func search(for wanted: [IPAddress]) -> [IPAddress: pid_t?] {
    var found: [IPAddress: pid_t?] = Dictionary(wanted.map { ($0, nil) }) { $1 }
    var seen: Set<String> = []
    for pid in Disk.names(in: "/proc").compactMap({ pid_t($0) }).sorted() where found.values.contains(nil) {
      guard let name = try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/\(pid)/ns/net"),
        seen.insert(name).inserted
      else { continue }
      for address in addresses(inNetworkOf: pid) where wanted.contains(address) { found[address] = pid }
    }
    return found
  }
}
