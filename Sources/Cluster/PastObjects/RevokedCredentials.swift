import Archive
import KubeAPI
import Machines
import RequestHandlers

/// The credentials in a backup's store that a later rotation has revoked. Their objects return, but let nobody in.
public struct RevokedCredentials: Sendable, Equatable {
  private static let sessionsPrefix: String = PastState.root + "websessions/"

  /// Join tokens that were created before this time expire. Times are in seconds since 1970.
  private(set) var joinTokensBefore: Int64 = 0
  /// The controllers replace the service account tokens in Secrets that were issued before this time.
  private(set) var storedTokensBefore: Int64 = 0
  /// A web session doesn't record which CA issued the certificate that opened it, so a new CA ends them all.
  private(set) var endsSessions: Bool = false

  /// - Parameters:
  ///   - current: the keys of the restored cluster.
  ///   - backup: the backup's own keys; nil for a backup of the store alone, which may be of any age.
  public init(by current: RotationMark, since backup: RotationMark?) {
    let replacement: Int64? = current.tokenKeys?.lastReplacement
    guard let backup else {
      joinTokensBefore = current.generation ?? 0
      storedTokensBefore = replacement ?? 0
      endsSessions = replacement != nil
      return
    }
    guard current.serial > backup.serial else { return }
    joinTokensBefore = .max
    storedTokensBefore = replacement == backup.tokenKeys?.lastReplacement ? replacement ?? 0 : .max
    endsSessions = current.caHash != backup.caHash
  }

  public var isEmpty: Bool { joinTokensBefore == 0 && storedTokensBefore == 0 && !endsSessions }

  /// The keys and values that take the revoked credentials out of a state.
  public func puts(into state: PastState) throws -> [(key: String, value: [UInt8])] {
    var changed: [PastObject] = []
    try KeyPrefix(PastState.prefix(of: "secrets")).forEach(in: state.view) { stored in
      // No API server can read such a Secret either, and the restore reports it.
      guard let secret = try? state.values.object(stored), let revoked = revoking(secret.object) else { return }
      changed.append(PastObject(key: secret.key, object: revoked))
    }
    let sessions: [StoredKey] =
      endsSessions ? try KeyPrefix(Self.sessionsPrefix).keys(in: state.view, where: { _ in true }) : []
    return try state.puts(of: changed) + sessions.map { (key: $0.key, value: []) }
  }

  /// Nil for a Secret that stays as it is.
  func revoking(_ secret: Value) -> Value? {
    var revoked: Value = secret
    let created: Timestamp = secret["metadata"]["creationTimestamp"].timestamp ?? Timestamp(secondsSinceEpoch: 0)
    if secret["type"] == "bootstrap.kubernetes.io/token", created.secondsSinceEpoch < joinTokensBefore {
      revoked["data"]["expiration"] = Value(Base64.encode(Timestamp(secondsSinceEpoch: 0).description.utf8))
    } else if let token = TokenSecret(secret), token.issued < storedTokensBefore, secret["immutable"] != true {
      revoked["data"].remove("token")
    } else {
      return nil
    }
    return revoked
  }
}

extension ClusterOutline {
  /// Leaves Secrets out of the warning about tokens that work again.
  public func disregardingTokens(at keys: [String]) -> ClusterOutline {
    var outline: ClusterOutline = self
    outline.tokens.subtract(keys)
    return outline
  }
}
