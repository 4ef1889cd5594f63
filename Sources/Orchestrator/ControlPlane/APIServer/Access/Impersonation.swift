import Foundation
import HTTPServer
import KubeAPI

/// Who a request is to be judged as, where its sender asks to be taken for somebody else: `kubectl --as`.
///
/// Each thing that is claimed (a user or a service account, groups, a uid, extras) needs the sender's permission to
/// `impersonate` it. Source: Kubernetes, "User impersonation".
enum Impersonation {
  private static let prefix = "Impersonate-"
  private static let extraPrefix = "impersonate-extra-"

  /// Nil for the usual request, which claims nothing.
  ///
  /// - Throws: 500 (as Kubernetes) where something but no user is claimed.
  static func claim(of request: HTTPRequest) throws(StatusError) -> UserInfo? {
    let fields = request.fields.fields.filter {
      // Most begin with another letter, and every request comes by here.
      ($0.name.utf8.first ?? 0) | 0x20 == UInt8(ascii: "i")
        && $0.name.lowercased().hasPrefix("impersonate-")
    }
    if fields.isEmpty { return nil }
    let name = request.fields[prefix + "User"] ?? ""
    guard !name.isEmpty else {
      throw .internalError("requested \(fields.map(\.name).sorted()) without impersonating a user")
    }
    var user = UserInfo(
      name: name, uid: request.fields[prefix + "Uid"] ?? "",
      groups: request.fields.values(of: prefix + "Group"))
    for field in fields where field.name.lowercased().hasPrefix(extraPrefix) {
      let key = String(field.name.lowercased().dropFirst(extraPrefix.count))
      user.extra[key.removingPercentEncoding ?? key, default: []].append(field.value)
    }
    return user
  }

  /// - Throws: 403 where the sender mustn't.
  static func grant(
    _ claim: UserInfo, to sender: UserInfo, _ authorizer: any Authorizer
  ) async throws(StatusError) -> UserInfo {
    var user = claim
    func require(_ resource: String, _ name: String, group: String = "", namespace: String = "")
      async throws(StatusError)
    {
      let info = RequestInfo(
        impersonating: resource, name: name, group: group, namespace: namespace)
      guard let refusal = await authorizer.finalRefusal(of: info, by: sender) else { return }
      throw .forbidden(GroupResource(group: group, resource: resource), name: name, why: refusal)
    }
    if let account = serviceAccount(user.name) {
      try await require("serviceaccounts", account.name, namespace: account.namespace)
    } else {
      try await require("users", user.name)
    }
    for name in user.groups { try await require("groups", name) }
    let authentication = "authentication.k8s.io"
    if !user.uid.isEmpty { try await require("uids", user.uid, group: authentication) }
    for (key, values) in user.extra.sorted(by: { $0.key < $1.key }) {
      for value in values { try await require("userextras/\(key)", value, group: authentication) }
    }
    complete(&user)
    return user
  }

  /// The groups that everybody of the kind is in.
  private static func complete(_ user: inout UserInfo) {
    if user.groups.isEmpty, let account = serviceAccount(user.name) {
      user.groups = UserInfo.groups(ofAccountsIn: account.namespace)
    }
    let standing = ["system:authenticated", "system:unauthenticated"]
    if !user.groups.contains(where: standing.contains) {
      user.groups.append(
        user.name == UserInfo.anonymous.name ? "system:unauthenticated" : "system:authenticated")
    }
  }

  private static func serviceAccount(_ name: String) -> (namespace: String, name: String)? {
    let parts = name.split(separator: ":", omittingEmptySubsequences: false).map(String.init)
    guard parts.count == 4, parts[0] == "system", parts[1] == "serviceaccount", !parts[2].isEmpty,
      !parts[3].isEmpty
    else { return nil }
    return (parts[2], parts[3])
  }
}
