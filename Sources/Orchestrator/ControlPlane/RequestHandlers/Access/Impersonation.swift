import Foundation
import HTTPServer
import KubeAPI

/// Who a request is to be judged as, where its sender asks to be taken for somebody else: `kubectl --as`.
///
/// Each thing that is claimed (a user or a service account, groups, a uid, extras) needs the sender's permission to
/// `impersonate` it. Source: Kubernetes, "User impersonation".
enum Impersonation {
  private static let prefix = "Impersonate-"
  private static let nodePrefix: String = "system:node:"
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

  /// Constrained impersonation: the sender needs `impersonate:MODE` on the identity, and `impersonate-on:MODE:VERB` on
  /// what the request is about.
  ///
  /// - Returns: the user and the verb that allowed it; nil where only ``grant(_:to:_:)`` could.
  static func grant(
    _ claim: UserInfo, for request: RequestInfo, to sender: UserInfo, _ authorizer: any Authorizer
  ) async -> (user: UserInfo, constraint: String)? {
    // A WebSocket begins with GET, but a sender that may only read must not run programs.
    let opensStream: Bool =
      request.verb == "get" && request.resource == "pods"
      && ["exec", "attach", "portforward"].contains(request.subresource)
    modes: for (mode, identity) in modes(of: claim, sender) {
      for verb in [request.verb] + (opensStream ? ["create"] : []) {
        var action: RequestInfo = request
        action.verb = "impersonate-on:\(mode):\(verb)"
        guard await authorizer.finalRefusal(of: action, by: sender) == nil else { continue modes }
      }
      for var right in identity {
        (right.verb, right.version) = ("impersonate:" + mode, "v1")
        guard await authorizer.finalRefusal(of: right, by: sender) == nil else { continue modes }
      }
      var user: UserInfo = claim
      if claim.name.hasPrefix(nodePrefix) { user.groups = ["system:nodes"] }
      complete(&user)
      return (user, "impersonate:" + mode)
    }
    return nil
  }

  /// The modes that could allow a claim, each with the objects that the sender needs a right on.
  private static func modes(of claim: UserInfo, _ sender: UserInfo) -> [(String, [RequestInfo])] {
    func right(_ resource: String, _ name: String, in namespace: String = "") -> RequestInfo {
      RequestInfo(impersonating: resource, name: name, group: "authentication.k8s.io", namespace: namespace)
    }
    let isNameAlone: Bool = claim.groups.isEmpty && claim.uid.isEmpty && claim.extra.isEmpty
    if claim.name.utf8.starts(with: nodePrefix.utf8) {
      let node: String = String(decoding: claim.name.utf8.dropFirst(nodePrefix.utf8.count), as: UTF8.self)
      guard isNameAlone, Names.subdomainProblems(node).isEmpty else { return [] }
      return (sender.associatedNode == node ? [("associated-node", [right("nodes", "*")])] : [])
        + [("arbitrary-node", [right("nodes", node)])]
    }
    if let account = serviceAccount(claim.name) {
      return isNameAlone ? [("serviceaccount", [right("serviceaccounts", account.name, in: account.namespace)])] : []
    }
    // No authorizer limits this group.
    if claim.groups.contains("system:masters") { return [] }
    var rights: [RequestInfo] = [right("users", claim.name)] + claim.groups.map { right("groups", $0) }
    if !claim.uid.isEmpty { rights.append(right("uids", claim.uid)) }
    for (key, values) in claim.extra.sorted(by: { $0.key < $1.key }) {
      guard key.contains("/") else { return [] }
      rights += values.map { right("userextras/" + key, $0) }
    }
    return rights.contains(where: \.name.isEmpty) ? [] : [("user-info", rights)]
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
    if user.name == UserInfo.anonymous.name, !user.isAnonymous { user.groups += UserInfo.anonymous.groups }
    user = user.authenticated
  }

  private static func serviceAccount(_ name: String) -> (namespace: String, name: String)? {
    let parts = name.split(separator: ":", omittingEmptySubsequences: false).map(String.init)
    guard parts.count == 4, parts[0] == "system", parts[1] == "serviceaccount",
      Names.labelProblems(parts[2]).isEmpty, Names.subdomainProblems(parts[3]).isEmpty
    else { return nil }
    return (parts[2], parts[3])
  }
}

extension UserInfo {
  /// The node to which a service account's token is bound, by itself or through its pod.
  var associatedNode: String? {
    guard name.hasPrefix("system:serviceaccount:"),
      let names: [String] = extra["authentication.kubernetes.io/node-name"]
    else { return nil }
    return names.count == 1 ? names[0] : nil
  }
}
