import HTTPServer
import KubeAPI
import KubeSchema
import Primitives

/// The subresource `serviceaccounts/token`.
struct TokenRequestHandler: Sendable {
  private static let tokenKind = GroupVersionKind(
    group: "authentication.k8s.io", version: "v1", kind: "TokenRequest")
  private static let shortestToken: Int64 = 600
  private static let longestToken: Int64 = 1 << 32

  let reader: ObjectReader
  let tokens: ServiceAccountTokens
  let restriction: TokenAudienceRestriction
  let dynamicAdmission: DynamicAdmission
  let environment: ServerEnvironment

  /// Makes a token for a service account. Source: Kubernetes, "TokenRequest API".
  func create(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    let answers = try Answers(call.request, now: environment.now, allowsForms: false)
    let options = try WriteOptions(call.request, kind: "CreateOptions")
    let body = try RequestBody.value(of: call.request, kind: Self.tokenKind)
    guard let schema = SchemaCatalog.kubernetes.schema(for: Self.tokenKind) else {
      throw .internalError("no schema for TokenRequest")
    }
    var request: Value
    // Later versions only add a field whose gate is off.
    do throws(SchemaError) { request = try schema.decode(body, at: .oldest).value } catch {
      throw .undecodable(Self.tokenKind, error.message)
    }
    guard let account = try await reader.current(call) else { throw call.notFound }
    if let node = call.user.nodeName { try await restriction.check(request["spec"], by: node, call) }
    request["spec"].setDefault("expirationSeconds", to: 3600)
    let now = environment.now()
    request = try await dynamicAdmission.admit(request, call, options) { (request) throws(StatusError) in
      // A webhook may have removed the lifetime.
      request["spec"].setDefault("expirationSeconds", to: 3600)
      if request["spec"]["audiences"].isEmpty { request["spec"]["audiences"] = Value(tokens.audiences) }
      try validate(request, account)
      request["metadata"]["name"] = Value(account.name)
      request["metadata"].setDefault("uid", to: Value(account.uid))
      request["metadata"]["creationTimestamp"] = Value(now)
    }
    if let uid = request["metadata"]["uid"].string, uid != account.uid {
      throw .conflict(
        GroupResource(group: Self.tokenKind.group, resource: Self.tokenKind.kind), name: account.name,
        why: "the request names the UID \(uid), but the service account has \(account.uid)")
    }
    let seconds = request["spec"]["expirationSeconds"].integer ?? 3600
    var claims = ServiceAccountTokens.Claims(
      namespace: call.namespace, account: account.name, accountUID: account.uid,
      audiences: request["spec"]["audiences"].strings, issued: now.secondsSinceEpoch,
      expires: now.secondsSinceEpoch + seconds, identifier: environment.uid())
    try await bind(&claims, request["spec"]["boundObjectRef"], call)
    // The answer tells the time that was asked for: the kubelet renews the token by it.
    let expires = Timestamp(secondsSinceEpoch: claims.expires)
    tokens.extend(&claims)
    RequestAudit.current?.annotate("authentication.kubernetes.io/issued-credential-id", "JTI=\(claims.identifier)")
    let token: String
    do { token = try tokens.sign(claims) } catch {
      throw .internalError("signing a token failed: \(error)")
    }
    request["kind"] = Value(Self.tokenKind.kind)
    request["apiVersion"] = Value(Self.tokenKind.apiVersion)
    request["metadata"] = [
      "name": Value(account.name), "namespace": Value(call.namespace),
      "uid": Value(account.uid), "creationTimestamp": Value(now),
    ]
    request["status"] = ["token": Value(token), "expirationTimestamp": Value(expires)]
    return answers.plain(request, status: 201)
  }

  private func validate(_ request: Value, _ account: StoredObject) throws(StatusError) {
    var errors: [FieldError] = []
    let metadata = FieldPath("metadata")
    for (key, own) in [("name", account.name), ("namespace", account.namespace)] {
      let given = request["metadata"][key].string ?? ""
      if !given.isEmpty, given != own {
        errors.append(
          .invalid(
            metadata.child(key), .string(given), "must match the service account \(key)"))
      }
    }
    let path = FieldPath("spec").child("expirationSeconds")
    let seconds = request["spec"]["expirationSeconds"].integer ?? 3600
    if seconds < Self.shortestToken {
      errors.append(
        .invalid(path, .integer(seconds), "may not specify a duration less than 10 minutes"))
    }
    if seconds > Self.longestToken {
      errors.append(
        .invalid(path, .integer(seconds), "may not specify a duration larger than 2^32 seconds"))
    }
    if !errors.isEmpty { throw .invalid(Self.tokenKind, name: "", errors) }
  }

  static func mismatch(of uid: String) -> String {
    "the UID in the bound object reference (\(uid)) does not match the UID in record. "
      + "The object might have been deleted and then recreated"
  }

  /// Binds a token to an object: it is good for as long as that lives.
  private func bind(
    _ claims: inout ServiceAccountTokens.Claims, _ reference: Value, _ call: ResourceCall
  ) async throws(StatusError) {
    guard !reference.isNull else { return }
    let kind = reference["kind"].string ?? ""
    let name = reference["name"].string ?? ""
    let plurals = ["Pod": "pods", "Secret": "secrets"]
    guard reference["apiVersion"] == "v1", let plural = plurals[kind] else {
      throw .badRequest(
        "cannot bind token to object of type \(reference["apiVersion"].string ?? ""), Kind=\(kind)")
    }
    guard let object = try await reader.find("", plural, call.namespace, name) else {
      throw .notFound(GroupResource(group: "", resource: plural), name: name)
    }
    let view = PodView(object)
    let uid = reference["uid"].string ?? ""
    if !uid.isEmpty, uid != view.uid {
      throw .conflict(GroupResource(group: "", resource: plural), name: name, why: Self.mismatch(of: uid))
    }
    claims.bound = (kind.lowercased(), name, view.uid)
    guard kind == "Pod" else { return }
    let account = object["spec"]["serviceAccountName"].string ?? ""
    if account != claims.account {
      throw .badRequest(
        "cannot bind token for serviceaccount \(quoted(claims.account)) to pod running with "
          + "different serviceaccount name.")
    }
    if !view.nodeName.isEmpty {
      let node = try await reader.find("", "nodes", "", view.nodeName)
      claims.node = (view.nodeName, node.map { AnyObjectView($0).uid } ?? "")
    }
  }
}
