import KubeClient
import Primitives

/// The arguments of a join command.
public struct JoinRequest: Sendable {
  public var server: Kubeconfig.Server
  public var authorityHash: String?
  /// False for a machine that joins as a worker.
  public var isControlPlane: Bool
  public var token: String?
  /// In hexadecimal digits.
  public var certificateKey: String?
  /// Why a secret's file can't be used. That matters only before the join: the file may be deleted afterwards.
  public var fileFailure: StartFailure?

  public init(
    server: Kubeconfig.Server, authorityHash: String? = nil, isControlPlane: Bool, token: String? = nil,
    certificateKey: String? = nil, fileFailure: StartFailure? = nil
  ) {
    self.server = server
    self.authorityHash = authorityHash
    self.isControlPlane = isControlPlane
    self.token = token
    self.certificateKey = certificateKey
    self.fileFailure = fileFailure
  }

  var certificateKeyBytes: [UInt8]? { certificateKey.flatMap(JoinRequest.bytes) }

  /// Refuses a command that lacks what a machine needs to join.
  public func checkSecrets() throws {
    if let fileFailure { throw fileFailure }
    if isControlPlane, certificateKey == nil {
      throw UsageFailure("--control-plane and --certificate-key must be given together")
    }
  }

  /// 32 bytes; nil for other text.
  public static func bytes(_ text: String) -> [UInt8]? {
    let digits = text.compactMap(\.hexDigitValue)
    guard text.utf8.count == 64, digits.count == 64 else { return nil }
    return stride(from: 0, to: 64, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
  }
}
