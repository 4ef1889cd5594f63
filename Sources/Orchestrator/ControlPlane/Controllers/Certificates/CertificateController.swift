import ClusterSettings
import Foundation
import HostEnvironment
import KubeAPI
import KubeClient
import Logging
import PKI
import SwiftASN1
import X509

/// Approves the certificates that nodes need, signs what is approved, and takes old requests away.
struct CertificateController: Sendable {
  enum Limits {
    /// Source: kube-controller-manager's `--cluster-signing-duration`.
    static let validity: TimeInterval = 365 * 86_400
    /// How often old requests are looked for.
    static let cleaning: Duration = .seconds(60)
    /// How long requests stay that are done, and those that wait for approval or a signer.
    /// Source: Kubernetes' csrcleaner.
    static let doneSeconds: Int64 = 3_600
    static let pendingSeconds: Int64 = 24 * 3_600
  }

  private let context: ControllerContext
  private let reconciler: Reconciler<ObjectKey>

  init(_ context: ControllerContext) {
    self.context = context
    let queue = WorkQueue<ObjectKey>()
    reconciler = Reconciler(
      name: "certificates", queue: queue, workers: 4, log: context.log
    ) { try await Self.reconcile($0, context) }
    context.informer(.certificateSigningRequests).addHandler { queue.add(ObjectKey($0.object)) }
  }

  func run() async {
    await withTaskGroup(of: Void.self) { group in
      group.addTask { await reconciler.run() }
      group.addTask {
        while !Task.isCancelled {
          try? await Task.pause(for: Limits.cleaning)
          if Task.isCancelled { return }
          await clean()
        }
      }
    }
  }

  private static func reconcile(_ key: ObjectKey, _ context: ControllerContext) async throws {
    guard let request = context.informer(.certificateSigningRequests).get(key) else { return }
    let plan = CertificatePlan.decide(request) { node in
      context.informer(.nodes).get(name: node).map { NodeView($0).isReady } ?? false
    }
    var updated = request
    func fail(_ message: String) async throws {
      updated["status"]["conditions"].append(condition("Failed", reason: "SignerValidationFailure", message))
      try await write(updated, to: "status", context)
    }
    switch plan {
    case .leave: return
    case .approve(let message):
      updated["status"]["conditions"].append(
        condition("Approved", reason: "AutoApproved", message))
      try await write(updated, to: "approval", context)
    case .fail(let message): try await fail(message)
    case .sign:
      guard let authority = context.authority else { return }
      let wish = try SigningRequest(pem: CertificatePlan.text(request))
      let asked = request["spec"]["expirationSeconds"].integer.map(TimeInterval.init)
      // The clock is read first, so that a revocation which the next request misses covers this certificate.
      var time: Timestamp = .now
      if request["spec"]["signerName"].string == CertificatePlan.nodeClientSigner {
        switch CertificatePlan.signing(request, for: wish, now: time, revoked: try await revokedWorkers(context)) {
        case .refused(let message): return try await fail(message)
        case .at(let moved): time = moved
        }
      }
      var certificate = try wish.certificate(
        by: authority, usages: Set(request["spec"]["usages"].strings), now: time.date,
        validity: min(asked ?? Limits.validity, Limits.validity))
      if request["spec"]["signerName"].string == CertificatePlan.nodeServingSigner {
        let node = String(wish.commonName.dropFirst(CertificatePlan.nodePrefix.count))
        certificate = try await addingAddresses(of: node, to: certificate, authority, context)
      }
      let text = try CertificateText.pem(certificate)
      updated["status"]["certificate"] = Value(Base64.encode(text.utf8))
      try await write(updated, to: "status", context)
    }
  }

  private static func revokedWorkers(_ context: ControllerContext) async throws -> RevokedWorkers {
    let record: Value? = try await context.ownClient.find(
      .configMaps, namespace: RevokedWorkers.namespace, name: RevokedWorkers.name)
    var data: [String: String] = [:]
    for member in record?["data"].members ?? [] { data[member.key] = member.value.string }
    return RevokedWorkers(data: data)
  }

  /// Kubernetes' role for this controller's account lacks Martlet's own signer, so the manager's user stands in for it.
  private static func write(_ request: Value, to subresource: String, _ context: ControllerContext) async throws {
    let isOwnSigner: Bool = request["spec"]["signerName"].string == CertificatePlan.nodeServingSigner
    let client: APIClient = isOwnSigner ? context.ownClient : context.client
    try await client.update(.certificateSigningRequests, request, subresource: subresource)
  }

  private static func addingAddresses(
    of name: String, to certificate: Certificate, _ authority: CertificateAuthority, _ context: ControllerContext
  ) async throws -> Certificate {
    guard let node = context.informer(.nodes).get(name: name) else { return certificate }
    let api = context.informer(.endpoints).get(namespace: "default", name: "kubernetes") ?? .null
    let candidates = NodeAddressProof.candidates(
      of: node, nodes: context.informer(.nodes).unordered(), services: context.informer(.services).unordered(),
      apiServers: api["subsets"].elements.flatMap { $0["addresses"].elements }.compactMap { $0["ip"].string })
    let roots = try CertificateText.pem(authority.certificate) + "\n" + (context.rootCertificates ?? "")
    let names = try await NodeAddressProof.proven(candidates, subject: certificate.subject, roots: roots)
      .compactMap(CertificateAuthority.addressBytes).map {
        GeneralName.ipAddress(ASN1OctetString(contentBytes: $0[...]))
      }
    guard !names.isEmpty else { return certificate }
    var extensions = certificate.extensions
    try extensions.append(Certificate.Extension(SubjectAlternativeNames(names), critical: false))
    return try Certificate(
      version: .v3, serialNumber: certificate.serialNumber, publicKey: certificate.publicKey,
      notValidBefore: certificate.notValidBefore, notValidAfter: certificate.notValidAfter, issuer: certificate.issuer,
      subject: certificate.subject, signatureAlgorithm: certificate.signatureAlgorithm, extensions: extensions,
      issuerPrivateKey: authority.key)
  }

  private static func condition(_ type: String, reason: String, _ message: String) -> Value {
    [
      "type": Value(type), "status": "True", "reason": Value(reason), "message": Value(message),
      "lastUpdateTime": Value(Timestamp.now), "lastTransitionTime": Value(Timestamp.now),
    ]
  }

  // MARK: Cleaning

  private func clean() async {
    let now = Timestamp.now
    for request in context.informer(.certificateSigningRequests).list() where Self.isOld(request, now: now) {
      do {
        try await context.client.delete(.certificateSigningRequests, unchanged: request)
      } catch {
        context.log.debug("cannot delete an old certificate signing request yet", metadata: ["error": "\(error)"])
      }
    }
  }

  static func isOld(_ request: Value, now: Timestamp) -> Bool {
    guard let created = request["metadata"]["creationTimestamp"].timestamp else { return false }
    let conditions = request["status"]["conditions"].elements
    if conditions.isEmpty { return now.since(created) > .seconds(Limits.pendingSeconds) }
    let issued: [UInt8] = request["status"]["certificate"].string.flatMap { Base64.decode($0) } ?? []
    return conditions.contains { condition in
      let age: Duration = now.since(condition["lastUpdateTime"].timestamp ?? created)
      switch condition["type"].string {
      case "Denied", "Failed": return age > .seconds(Limits.doneSeconds)
      case "Approved" where issued.isEmpty: return age > .seconds(Limits.pendingSeconds)
      case "Approved":
        let certificate: Certificate? = try? Certificate(pemEncoded: String(decoding: issued, as: UTF8.self))
        return age > .seconds(Limits.doneSeconds) || certificate.map { $0.notValidAfter < now.date } == true
      default: return false
      }
    }
  }
}
