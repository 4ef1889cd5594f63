import KubeAPI
import KubeClient
import Primitives

/// A resolv.conf: name servers, search domains and options.
public struct ResolverConfiguration: Equatable {
  public var servers: [String] = []
  public var searches: [String] = []
  public var options: [String] = []

  /// The cluster's own name server, and the domain of its names.
  public struct Cluster: Sendable, Equatable {
    public var server: String
    public var domain: String
    /// False where `--cluster-dns` names the server.
    private var isBuiltIn: Bool = true
    /// The address of the user's own cluster DNS.
    private var replacement: String?

    public init(server: String, domain: String) {
      self.server = server
      self.domain = domain
    }

    public init?(given: String?, builtIn: String?, domain: String) {
      guard let server = given ?? builtIn else { return nil }
      self.init(server: server, domain: domain)
      isBuiltIn = given == nil
    }

    /// The address of the cluster DNS server for new pods.
    public var serverOfPods: String { replacement ?? server }

    /// The Service `kube-dns` replaces the built-in server once it selects pods. Their readiness is ignored, or a pod's
    /// DNS server would depend on the order in which pods start after a reboot.
    public func following(_ services: [Value]) -> Cluster {
      let key = ObjectKey(namespace: "kube-system", name: "kube-dns")
      guard isBuiltIn, let spec = services.first(where: { ObjectKey($0) == key })?["spec"], !spec["selector"].isEmpty,
        spec["ports"].elements.contains(where: { $0["port"] == 53 && $0["protocol"] == "UDP" })
      else { return self }
      var result = self
      result.replacement = spec["clusterIP"].string.flatMap { IPAddress($0) }?.description
      return result
    }
  }

  init() {}

  public init(_ text: String) {
    for line in text.split(separator: "\n") {
      let words = line.split(whereSeparator: { $0 == " " || $0 == "\t" }).map(String.init)
      switch words.first {
      case "nameserver": servers += words.dropFirst().prefix(1)
      // The last one counts. systemd-resolved writes `search .` for none.
      case "search", "domain": searches = words.dropFirst().filter { $0 != "." }
      case "options": options += words.dropFirst()
      default: break
      }
    }
  }

  /// The text of the node's resolv.conf. If that lists only loopback servers, as with systemd-resolved, this returns
  /// systemd-resolved's file of upstream servers instead, because a pod has its own loopback.
  static func ofNode(read: (_ path: String) -> String?) -> String {
    let own = read("/etc/resolv.conf") ?? ""
    guard ResolverConfiguration(own).servers.allSatisfy(isLoopback) else { return own }
    return read("/run/systemd/resolve/resolv.conf") ?? own
  }

  /// Where cluster DNS forwards to. It runs on the node, so it can use a resolver on the loopback, such as dnsmasq.
  /// Only systemd-resolved's stub is passed over.
  static func upstreamsOfNode(read: (_ path: String) -> String?) -> [String] {
    let own = ResolverConfiguration(read("/etc/resolv.conf") ?? "").servers
    guard own.allSatisfy(["127.0.0.53", "127.0.0.54"].contains) else { return own }
    return ResolverConfiguration(ofNode(read: read)).servers
  }

  private static func isLoopback(_ server: String) -> Bool { server.hasPrefix("127.") || server == "::1" }

  /// The resolv.conf of a pod. Source: Kubernetes, "DNS for Services and Pods".
  ///
  /// - Parameters:
  ///   - node: the node's configuration, which a pod with the DNS policy `Default` inherits.
  ///   - cluster: nil if the node has no DNS server for its pods.
  public static func ofPod(
    _ spec: Value, namespace: String, node: ResolverConfiguration, cluster: Cluster?
  ) -> ResolverConfiguration {
    var result = node
    var policy = spec["dnsPolicy"].string ?? "ClusterFirst"
    // A `hostNetwork` pod gets cluster DNS only if it asks for it with `ClusterFirstWithHostNet`.
    if policy == "ClusterFirst", spec["hostNetwork"] == true { policy = "Default" }
    switch policy {
    case "None": result = ResolverConfiguration()
    case "ClusterFirst", "ClusterFirstWithHostNet":
      guard let cluster else { break }
      result.servers = [cluster.serverOfPods]
      let own = ["\(namespace).svc.\(cluster.domain)", "svc.\(cluster.domain)", cluster.domain]
      result.searches = own + node.searches.filter { !own.contains($0) }
      // Names of up to five parts are tried within the cluster first.
      result.options = ["ndots:5"]
    default:
      // The pod can't reach the node's loopback, but the built-in server forwards there. CoreDNS is such a pod.
      if let cluster, spec["hostNetwork"] != true, !node.servers.isEmpty, node.servers.allSatisfy(isLoopback) {
        result.servers = [cluster.server]
      }
    }
    let own = spec["dnsConfig"]
    result.servers += own["nameservers"].strings.filter { !result.servers.contains($0) }
    result.searches += own["searches"].strings.filter { !result.searches.contains($0) }
    for option in own["options"].elements {
      guard let name = option["name"].string else { continue }
      result.options.removeAll { $0 == name || $0.hasPrefix(name + ":") }
      result.options.append(name + (option["value"].string.map { ":" + $0 } ?? ""))
    }
    return result
  }

  public var text: String {
    var text = ""
    if !searches.isEmpty { text += "search \(searches.joined(separator: " "))\n" }
    for server in servers { text += "nameserver \(server)\n" }
    if !options.isEmpty { text += "options \(options.joined(separator: " "))\n" }
    return text
  }
}
