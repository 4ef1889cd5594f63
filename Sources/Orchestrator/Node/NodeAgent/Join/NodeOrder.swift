import KubeAPI
import PKI

/// One step of a certificate rotation, for a node that has joined: an annotation of its Node.
///
/// Permission to write Nodes must not allow choosing the CAs that nodes trust. So an order is signed by a CA that the
/// node already trusts, is valid for that Node only, and a node never goes back to an earlier serial.
public struct NodeOrder: Sendable, Equatable {
  /// `SERIAL.ACTION.BUNDLE.SIGNATURE`, the last two in base64.
  private static let annotation: String = "martlet.io/certificate-order"
  /// The serial of the last order that the node has carried out.
  private static let doneAnnotation: String = "martlet.io/certificate-serial"
  /// The serial of the last order for which the node has renewed its pods' tokens. Release 0.4 renews none.
  private static let tokensAnnotation: String = "martlet.io/token-serial"

  let serial: Int64
  /// Whether the node asks for new certificates.
  let renews: Bool
  /// The CAs to trust from now on, in PEM.
  let bundle: String

  public init(serial: Int64, renews: Bool, bundle: String) {
    (self.serial, self.renews, self.bundle) = (serial, renews, bundle)
  }

  /// Nil unless the Node has an order that one of `authorities` has signed for it.
  public init?(on node: Value, trusting authorities: CABundle) {
    let fields = (Self.text(on: node) ?? "").split(separator: ".").map(String.init)
    guard fields.count == 4, let serial = Int64(fields[0]), let bundle = Base64.decode(fields[2]),
      let signature = Base64.decode(fields[3])
    else { return nil }
    self.init(serial: serial, renews: fields[1] == "renew", bundle: String(decoding: bundle, as: UTF8.self))
    guard authorities.verifies(signature, of: message(for: node)) else { return nil }
  }

  static func text(on node: Value) -> String? { node["metadata"]["annotations"][annotation].string }

  public func isDone(by node: Value) -> Bool {
    node["metadata"]["annotations"][Self.doneAnnotation].string == "\(serial)"
  }

  public func hasRenewedTokens(on node: Value) -> Bool {
    node["metadata"]["annotations"][Self.tokensAnnotation].string == "\(serial)"
  }

  /// The merge patch that sends the order.
  public func patch(for node: Value, signedBy authority: CertificateAuthority) throws -> Value {
    let signature = Base64.encode(try CABundle.signature(of: message(for: node), by: authority))
    return ["metadata": ["annotations": [Self.annotation: Value("\(fields).\(signature)")]]]
  }

  /// The merge patch that confirms the order. If the patch removes a newer order, the rotation command resends that
  /// one.
  var confirmation: Value {
    let done: Value = Value("\(serial)")
    return [
      "metadata": ["annotations": [Self.annotation: .null, Self.doneAnnotation: done, Self.tokensAnnotation: done]]
    ]
  }

  private var fields: String { "\(serial).\(renews ? "renew" : "trust").\(Base64.encode(bundle.utf8))" }
  private func message(for node: Value) -> String { "\(Self.annotation) \(AnyObjectView(node).uid) \(fields)" }
}
