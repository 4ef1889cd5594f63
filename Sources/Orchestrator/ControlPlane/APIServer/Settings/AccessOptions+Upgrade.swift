import ClusterSettings
import Logging
import RequestHandlers

extension AccessOptions {
  /// The OpenID providers whose group `system:masters` was honoured before 0.5, and is refused now.
  ///
  /// - Parameters:
  ///   - local: a server's own flags, which override the cluster's.
  ///   - tokenKey: the cluster's `sa.key`.
  public static func providersWithRefusedAdministrators(
    local: Flags, in store: some SettingsStore, tokenKey: String
  ) async throws -> [String] {
    let shared: [String: AccessFlag] = try await AccessSetting(tokenKey: tokenKey).read(from: store)?.flags ?? [:]
    let flags: [String: AccessFlag] = shared.merging(local.mapValues { AccessFlag(values: $0) }) { $1 }
    let reader: AccessReader = AccessReader(
      copies: flags.filter { AccessGroup(flag: $0.key) == .oidc },
      context: AccessReader.Context(logger: Logger(label: "martlet")))
    return try reader.read().authenticator?.issuers.filter(\.refusesAdministrators).map(\.url) ?? []
  }
}
