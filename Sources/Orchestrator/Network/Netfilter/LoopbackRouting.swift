import Glibc
import Linux

/// Allows connections to 127.0.0.1 to be forwarded to pods, while blocking outside access to the loopback addresses.
///
/// Such a connection leaves the machine with the source 127.0.0.1 until it is masqueraded, and its replies get that
/// destination back before they are routed. The kernel allows both only with `route_localnet`. That setting also makes
/// the kernel accept a neighbour's packets to 127.0.0.1, where services that trust their callers listen
/// (CVE-2020-8558). The guard chain drops those packets, but any reload of the firewall may flush it. So the setting is
/// on only while the chain is there and ``supervise()`` watches it.
public actor LoopbackRouting {
  static let chain: String = "loopback"

  private let table: String
  private let interface: String
  /// Whether the table's rules need the setting; nil until they have been written.
  private var isNeeded: Bool?
  /// Whether the setting is Martlet's to turn off. Another program may have turned it on for itself.
  private var isOwned: Bool = false
  private var hasStopped: Bool = false
  /// The most recent check. Each check waits for the previous one, so that the newest listing decides.
  private var last: Task<Bool, Never>?

  /// - Parameter table: the table with the guard chain, as `ip martlet`.
  public init(table: String, interface: String = "all") {
    self.table = table
    self.interface = interface
  }

  /// A chain that drops incoming packets with a loopback address. It runs before NAT, when replies to the machine's own
  /// connections don't have a loopback address yet.
  public static func guardChain(in table: String) -> [String] {
    ["add chain \(table) \(chain) { type filter hook prerouting priority -300 ; }"]
      + guardRules.map { "add rule \(table) \(chain) \($0)" }
  }

  private static let guardRules: [String] = ["daddr", "saddr"].map { "ip \($0) 127.0.0.0/8 iifname != \"lo\" drop" }

  /// Turns the setting off, whoever has turned it on.
  public static func turnOff() { set(false, interface: "all") }

  /// Call it with true after the guard chain was written, and with false before the chain is removed.
  ///
  /// - Returns: whether the setting is as needed.
  @discardableResult
  public func setNeeded(_ needed: Bool) async -> Bool {
    isNeeded = needed
    isOwned = isOwned || needed
    if isOn != needed { await check() }
    return isOn == needed || !isOwned
  }

  /// Turns the setting on or off, by the need and by the guard chain.
  ///
  /// - Returns: false if the chain is needed, and must be written again.
  @discardableResult
  public func check() async -> Bool {
    let task: Task<Bool, Never> = Task { [last] in
      _ = await last?.value
      return await follow()
    }
    last = task
    return await task.value
  }

  /// Like ``check()``, but it costs nothing while the setting is as needed.
  public func repair() async -> Bool { isNeeded == true && !isOn ? await check() : true }

  /// Turns the setting off as soon as the chain is gone, and when the task is cancelled. It needs no API server.
  public func supervise() async {
    let removals: AsyncStream<Void> = NftMonitor.tableRemovals()
    // A predecessor that was killed has left the setting on.
    if isOn, await isGuarded() { isOwned = true }
    await check()
    for await _ in removals { await check() }
    // The stream also ends where the kernel sends no notifications.
    while (try? await Task.sleep(for: .seconds(1))) != nil { await check() }
    hasStopped = true
    if isOwned { Self.set(false, interface: interface) }
  }

  private func follow() async -> Bool {
    guard isOwned, Disk.exists(Self.path(interface)) else { return true }
    let isSafe: Bool = isNeeded == false ? false : await isGuarded()
    // Until the rules have been written, a predecessor's setting stays as it is.
    Self.set(isSafe && !hasStopped && (isNeeded ?? isOn), interface: interface)
    return isSafe || isNeeded != true
  }

  private var isOn: Bool { Disk.readLine(Self.path(interface)) == "1" }

  /// A listing that fails counts as a missing chain.
  private func isGuarded() async -> Bool {
    guard let listing: String = try? await NftCommand.list(chain: "\(table) \(Self.chain)") else { return false }
    return listing.split(separator: "\n").count { $0.hasSuffix(" drop") } >= Self.guardRules.count
  }

  private static func path(_ interface: String) -> String { "/proc/sys/net/ipv4/conf/\(interface)/route_localnet" }

  private static func set(_ isOn: Bool, interface: String) {
    let file: Int32 = open(path(interface), O_WRONLY | O_CLOEXEC)
    guard file >= 0 else { return }
    defer { close(file) }
    _ = write(file, isOn ? "1" : "0", 1)
  }
}
