import Foundation
import Linux
import PKI
import RequestHandlers
import X509

/// Which cluster a set of keys belongs to, and how far that cluster's rotations had come.
///
/// A mark can also be read from a worker's files, and from a `pki` folder that has lost a key.
public struct RotationMark: Sendable {
  /// The file in which a worker notes the last step that it has taken.
  private static let workerSerialFile: String = "node-order.serial"

  /// The serial of the last step; zero before the first rotation.
  public let serial: Int64
  /// The administrator's generation, which is the time of the last revocation; nil where no file says it.
  public let generation: Int64?
  /// Nil where the file is missing.
  public let tokenKeys: TokenKeyFile?
  /// The hash of the CA that signs; nil if the certificate can't be read.
  public let caHash: String?
  /// When that CA expires. `martlet certificate renew-ca` changes nothing else.
  public let caEnd: Date
  /// The hashes of that CA and of those before it.
  private let caHashes: [String]

  /// - Parameter files: the texts, by their paths below `pki`.
  public init(files: [String: String]) {
    func number(_ name: String) -> Int64? { files[name].flatMap { Int64($0.filter { !$0.isWhitespace }) } }
    let bundle: String = files["ca.crt"] ?? ""
    generation = number(Administrator.generationFile)
    serial = number(ClusterPKI.serialFile) ?? generation ?? number(Self.workerSerialFile) ?? 0
    tokenKeys = files[TokenKeyFile.name].map(TokenKeyFile.init).flatMap { $0.isUsable ? $0 : nil }
    caHash = try? CertificateText.publicKeyHash(bundle)
    caEnd = CABundle(bundle).certificates.first?.notValidAfter ?? .distantPast
    caHashes = CABundle(bundle).addingHash(to: files[CABundle.formerFile]).split(separator: "\n").map(String.init)
  }

  /// Reads what it can of a `pki` folder.
  public init(folder: String) {
    var files: [String: String] = [:]
    for name in ["ca.crt", TokenKeyFile.name, Self.workerSerialFile] + RotatingKeys.addedNames {
      files[name] = NodeFiles.text("\(folder)/\(name)")
    }
    self.init(files: files)
  }

  /// Whether these are the keys of `earlier`, or come from them by rotations. Clusters may share a company's CA, so
  /// the token key must agree as well.
  public func descends(from earlier: RotationMark) -> Bool {
    guard let caHash = earlier.caHash, caHashes.contains(caHash) else { return false }
    guard let own = tokenKeys, let other = earlier.tokenKeys else { return true }
    return own.descends(from: other)
  }

  /// Whether these keys were made from those of `earlier`, and revoke all that those revoke.
  public func supersedes(_ earlier: RotationMark) -> Bool {
    descends(from: earlier) && generation ?? .max >= earlier.generation ?? 0
      && (serial, caEnd) > (earlier.serial, earlier.caEnd)
  }
}

extension ClusterKeys {
  public var mark: RotationMark { RotationMark(files: files) }

  /// Whether a machine could start with these keys.
  public var isUsable: Bool {
    let mark: RotationMark = mark
    let folders: [String] = ["", "etcd/", "front-proxy/"].filter {
      files[$0 + "ca.crt"] != nil || files[$0 + "ca.key"] != nil
    }
    return mark.tokenKeys != nil && retiredFile == nil && (mark.serial == 0 || mark.generation != nil)
      && folders.allSatisfy { folder in
        let certificate: String = files[folder + "ca.crt"] ?? ""
        return (try? CertificateAuthority(certificatePEM: certificate, keyPEM: files[folder + "ca.key"] ?? "")) != nil
      }
  }

  /// The same keys as the newest of their cluster, so that no later restore prefers those of a rotation up to `serial`.
  public func undoingRotations(through serial: Int64) throws -> ClusterKeys {
    var undone: [String: String] = files
    undone[ClusterPKI.serialFile] = "\(serial + 1)\n"
    undone[Administrator.generationFile] = "\(mark.generation ?? 0)\n"
    return try ClusterKeys(files: undone)
  }
}
