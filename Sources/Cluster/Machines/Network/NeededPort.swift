import EtcdTransport
import Primitives

/// A TCP port without which a part exits. That excludes the Ingress's ports, and plain ports for metrics or health.
public struct NeededPort: Sendable {
  public let part: String
  /// The name of the flag that sets the port, without its dashes.
  public let flag: String
  public let number: Int
  private let address: IPAddress

  /// Whether two parts would listen at one place. Addresses of different families count as different places.
  public func clashes(with other: NeededPort) -> Bool {
    part != other.part && number == other.number && address.isV6 == other.address.isV6
      && (address == other.address || address.number == 0 || other.address.number == 0)
  }

  /// Leaves out the ports at hosts' names, which only the part resolves.
  ///
  /// - Parameter line: a part's whole command line, in which a flag's last value counts.
  public static func all(in line: [String]) -> [NeededPort] {
    func value(_ flag: String) -> String? { UpOptions.value(of: "--" + flag, in: line) }
    func port(_ flag: String, _ host: String, _ number: Int?) -> NeededPort? {
      guard let number, number != 0, let address = IPAddress(host) else { return nil }
      return NeededPort(part: line[0], flag: flag, number: number, address: address)
    }
    if line[0] == "store" {
      return ["listen-client-urls", "listen-client-http-urls", "listen-peer-urls", "listen-metrics-urls"].flatMap {
        (flag: String) -> [NeededPort] in
        (value(flag) ?? "").commaSeparated.compactMap { StoreClient.Endpoint($0) }.compactMap {
          port(flag, $0.host, $0.port)
        }
      }
    }
    let (flag, host): (String, String?) =
      line[0] == "node" ? ("port", value("address")) : ("secure-port", value("bind-address"))
    // An address alone makes the scheduler and the controllers serve HTTPS at their usual ports.
    let usual: Int? = host == nil ? nil : ["scheduler": 10_259, "controllers": 10_257][line[0]]
    let number: Int? = value(flag).flatMap { Int($0) } ?? usual
    return (host ?? "127.0.0.1").commaSeparated.compactMap { port(flag, $0, number) }
  }
}
