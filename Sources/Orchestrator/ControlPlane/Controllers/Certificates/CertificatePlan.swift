import ClusterSettings
import KubeAPI
import PKI

/// What becomes of a request for a certificate.
///
/// Four signers are known here:
///
/// | signer | what for | approved by itself |
/// |---|---|---|
/// | `kubernetes.io/kube-apiserver-client-kubelet` | a node's requests to the API server | for a machine that joins with a bootstrap token, and for a node that renews its own |
/// | `martlet.io/node-serving` | a node's own port | for that very node |
/// | `kubernetes.io/kubelet-serving` | the same, with host names and addresses | never |
/// | `kubernetes.io/kube-apiserver-client` | people | never |
///
/// What is approved by itself has no host names in it: the API server compares the subject. So a node can't have a
/// certificate made by which it passes for another server, unless a person approves it.
/// The signer adds the addresses that ``NodeAddressProof`` finds.
/// Source: Kubernetes, "Certificates and Certificate Signing Requests", "TLS bootstrapping".
enum CertificatePlan: Equatable {
  case leave
  /// Write the condition Approved.
  case approve(message: String)
  /// Sign and write the certificate.
  case sign
  /// Write the condition Failed: it can't be signed.
  case fail(message: String)

  static let nodeClientSigner = "kubernetes.io/kube-apiserver-client-kubelet"
  static let nodeServingSigner = "martlet.io/node-serving"
  static let kubeletServingSigner = "kubernetes.io/kubelet-serving"
  static let clientSigner = "kubernetes.io/kube-apiserver-client"
  static let nodePrefix = "system:node:"

  /// - Parameters:
  ///   - isLiving: whether a node of that name is ready now.
  static func decide(
    _ request: Value, isLiving: (_ node: String) -> Bool
  ) -> CertificatePlan {
    let signer = request["spec"]["signerName"].string ?? ""
    guard [nodeClientSigner, nodeServingSigner, kubeletServingSigner, clientSigner].contains(signer),
      request["status"]["certificate"].isEmpty
    else { return .leave }
    let conditions: [Value] = request["status"]["conditions"].elements
    let types: [String] = conditions.compactMap { $0["type"].string }
    if types.contains("Denied") || types.contains("Failed") { return .leave }
    let isApproved = types.contains("Approved")
    // API servers of earlier releases stored an approval whose status isn't true.
    if conditions.contains(where: { $0["type"] == "Approved" && $0["status"] != "True" }) { return .leave }
    let wish: SigningRequest
    do { wish = try SigningRequest(pem: text(request)) } catch {
      return isApproved ? .fail(message: "\(error)") : .leave
    }
    let usages = Set(request["spec"]["usages"].strings)
    if let problem = problem(wish, usages, signer) {
      return isApproved ? .fail(message: problem) : .leave
    }
    if isApproved { return .sign }
    guard signer != clientSigner, signer != kubeletServingSigner else { return .leave }
    let groups: [String] = request["spec"]["groups"].strings
    // Without the group, a user who only has a node's name would become that node.
    if request["spec"]["username"] == .string(wish.commonName), groups.contains("system:nodes") {
      return .approve(
        message: signer == nodeServingSigner
          ? "Auto approving the node's own serving certificate."
          : "Auto approving self kubelet client certificate after SubjectAccessReview.")
    }
    let node = String(wish.commonName.dropFirst(nodePrefix.count))
    // A token must not make anybody a node that lives already: that is for people to decide.
    guard signer == nodeClientSigner, !isLiving(node), groups.contains("system:bootstrappers") else { return .leave }
    return .approve(
      message: "Auto approving kubelet client certificate after SubjectAccessReview.")
  }

  /// How a node's client certificate is signed.
  enum Signing: Equatable {
    /// As if this were the time, so that the certificate starts after the revoked ones of its name.
    case at(Timestamp)
    case refused(message: String)
  }

  static func signing(_ request: Value, for wish: SigningRequest, now: Timestamp, revoked: RevokedWorkers) -> Signing {
    let node: String = String(wish.commonName.dropFirst(nodePrefix.count))
    // A renewal may have waited here while its node was removed.
    if let start: Int64 = request["spec"]["extra"][RevokedWorkers.startKey].strings.first.flatMap({ Int64($0) }),
      revoked.contains(node, start: start)
    {
      return .refused(message: "node \(node) was removed from the cluster after it made this request")
    }
    let backdating: Int64 = Int64(CertificateAuthority.clockSkew)
    guard let start = revoked.start(for: node, usual: now.secondsSinceEpoch - backdating, now: now.secondsSinceEpoch)
    else {
      return .refused(
        message: "the ConfigMap \(RevokedWorkers.namespace)/\(RevokedWorkers.name) has no past time for \(node): "
          + "check the clocks of the control-plane machines, and correct that entry")
    }
    return .at(Timestamp(secondsSinceEpoch: start + backdating))
  }

  static func text(_ request: Value) -> String {
    String(
      decoding: request["spec"]["request"].string.flatMap { Base64.decode($0) } ?? [],
      as: UTF8.self)
  }

  /// Why a signer doesn't sign that.
  private static func problem(
    _ wish: SigningRequest, _ usages: Set<String>, _ signer: String
  ) -> String? {
    let purpose = [nodeServingSigner, kubeletServingSigner].contains(signer) ? "server auth" : "client auth"
    guard usages.contains(purpose), signer == clientSigner || usages.contains("digital signature"),
      usages.isSubset(of: [purpose, "digital signature", "key encipherment"])
    else { return "the usages must be \(purpose), digital signature and optionally key encipherment" }
    if signer == kubeletServingSigner {
      if wish.alternativeNames.isEmpty { return "DNS or IP subjectAltName is required" }
      if !wish.namesOnlyHosts { return "email and URI subjectAltNames are not allowed" }
    } else if signer != clientSigner, !wish.alternativeNames.isEmpty {
      return "subject alternative names are not allowed: \(wish.alternativeNames.joined(separator: ", "))"
    }
    guard !wish.commonName.isEmpty else { return "the subject has no common name" }
    if signer == clientSigner {
      // Nodes let a certificate of this name do everything, and nothing in the name warns its approver.
      if wish.commonName == "kube-apiserver-kubelet-client" {
        return "the common name \(wish.commonName) is reserved for the API server"
      }
      return wish.organizations.contains("system:masters")
        ? "use of \(signer) signer with system:masters group is not allowed" : nil
    }
    guard wish.organizations == ["system:nodes"] else {
      return "subject organization is not system:nodes"
    }
    guard wish.commonName.hasPrefix(nodePrefix), wish.commonName != nodePrefix else {
      return "subject common name does not begin with system:node: "
    }
    return nil
  }
}
