/// The client certificates that `martlet remove` and `martlet leave` have revoked: the `data` of one ConfigMap.
///
/// A node can renew its certificate at any time, so nobody knows all of its keys. An entry therefore revokes every
/// certificate of a node's name that starts (`notBefore`) at or before a time. The name stays usable: the signer starts
/// later certificates after that time, whatever its own clock says. All times are seconds since 1970.
public struct RevokedWorkers: Sendable, Equatable {
  public static let namespace: String = "kube-system"
  public static let name: String = "martlet-removed-workers"
  /// The key in a user's `extra` that holds the start of a worker's certificate.
  public static let startKey: String = "martlet.io/certificate-start"
  /// An administrator who deletes a Node with this User-Agent also revokes its certificates.
  public static let userAgent: String = "martlet-remove"
  /// The cause in the 401 that a revoked certificate gets.
  public static let cause: String = "WorkerRemoved"
  /// A signer that reads the record just before a revocation signs within this many seconds after it.
  private static let signingSeconds: Int64 = 5

  /// The latest revoked start, by node name.
  public private(set) var data: [String: String]

  public init(data: [String: String] = [:]) { self.data = data }

  /// Whether a node's certificate is revoked. An entry that can't be read revokes all certificates of its name.
  public func contains(_ node: String, start: Int64) -> Bool {
    data[node].map { start <= Int64($0) ?? .max } ?? false
  }

  /// The start for a new certificate that would otherwise start at `usual`. Nil if that would lie after `now`.
  public func start(for node: String, usual: Int64, now: Int64) -> Int64? {
    guard let entry: String = data[node] else { return usual }
    guard let last: Int64 = Int64(entry), last < now else { return nil }
    return max(usual, last + 1)
  }

  /// Revokes all certificates that a node has.
  ///
  /// - Parameter usual: the start of a certificate that is signed now.
  public mutating func revoke(_ node: String, usual: Int64) {
    // A certificate from just after the previous revocation starts one second behind that.
    let moved: Int64? = data[node].flatMap { Int64($0) }.map { min($0, .max - 1) + 1 }
    data[node] = String(max(usual + Self.signingSeconds, moved ?? .min))
  }
}
