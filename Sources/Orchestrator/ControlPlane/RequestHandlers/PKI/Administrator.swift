import HostEnvironment

/// The user of the data directory's kubeconfig and of `admin.token`.
///
/// X.509 certificates can't be revoked, so each replacement of the administrator's credentials starts a new generation,
/// which the new credentials carry as a group. Groups also reach access reviews and web sessions, so kubelets and the
/// web UI refuse an earlier generation, too. No certificate signing request can obtain these credentials: the signer
/// refuses `system:masters`.
public enum Administrator {
  /// In `pki`: the generation, as a decimal number. Absent before the first replacement, which is generation zero.
  public static let generationFile: String = "admin.generation"
  private static let name: String = "kubernetes-admin"
  private static let groupPrefix: String = "martlet:admin-generation:"

  public static func newToken() -> String {
    let alphabet = Array("abcdefghijklmnopqrstuvwxyz0123456789")
    return String((0..<32).map { _ in alphabet.randomElement(using: &HostRandom.source) ?? "a" })
  }

  static func user(generation: Int64) -> UserInfo {
    UserInfo(name: name, groups: ["system:masters"] + (generation > 0 ? ["\(groupPrefix)\(generation)"] : []))
  }

  /// Nil for any other user.
  static func generation(of user: UserInfo) -> Int64? {
    guard user.name == name, user.groups.contains("system:masters") else { return nil }
    return user.groups.first { $0.hasPrefix(groupPrefix) }.flatMap { Int64($0.dropFirst(groupPrefix.count)) } ?? 0
  }
}
