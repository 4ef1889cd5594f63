import ClusterPlan
import ClusterSettings
import Crypto
import Foundation
import Linux
import PKI
import Primitives
import RequestHandlers
import SwiftASN1
import TextFiles
import X509

/// The files of ``ClusterKeys`` that a rotation replaces, as they are after one of its steps.
public struct RotatingKeys: Codable, Equatable, Sendable {
  /// The CAs' folders below `pki`, and their names.
  private static let authorities: [(folder: String, name: String)] = [
    ("", "martlet-ca"), ("etcd/", "martlet-etcd-ca"), ("front-proxy/", "martlet-front-proxy-ca"),
  ]
  /// The key of a CA that is trusted and doesn't sign yet.
  private static let nextKey: String = "ca.next.key"
  private static let serialFile: String = ClusterPKI.serialFile
  /// The file that holds these keys as JSON, from the moment a machine accepts them until all are installed.
  private static let stagedFile: String = "rotation.staged"
  /// The files that only a rotation creates.
  static let addedNames: [String] =
    authorities.map { $0.folder + nextKey } + [CABundle.formerFile, Administrator.generationFile, serialFile]
  private static let names: [String] =
    authorities.flatMap { [$0.folder + "ca.crt", $0.folder + "ca.key"] } + ["admin.token", TokenKeyFile.name]
    + addedNames
  /// The certificates that `ClusterPKI` issues, apart from the nodes'.
  private static let leaves: [String] = [
    "admin", "apiserver", "apiserver-kubelet-client", "controller-manager", "scheduler", "etcd/member",
    "front-proxy/" + ClusterPKI.frontProxyName,
  ]

  /// Each file's text, by its path below `pki`.
  private(set) var files: [String: String]

  public init(directory: String) throws {
    files = try ClusterKeys(dataDirectory: directory).files.filter { Self.names.contains($0.key) }
  }

  /// Identifies the rotation step that produced these files. It grows with each step, and is zero before the first.
  var serial: Int64 { Int64((files[Self.serialFile] ?? "").filter { !$0.isWhitespace }) ?? 0 }
  var tokenKeys: TokenKeyFile { TokenKeyFile(files[TokenKeyFile.name] ?? "") }
  var bundle: String { PEM.normalized(files["ca.crt"] ?? "") }

  func authority() throws -> CertificateAuthority {
    try CertificateAuthority(certificatePEM: bundle, keyPEM: files["ca.key"] ?? "")
  }

  // MARK: Steps

  /// - Parameter tokenKey: the successor of `sa.key`, which `renew` announces and `trust` puts to use; nil for none.
  func taking(
    _ step: RotationPlan.Step, serial: Int64, now: Date, tokenKey: TokenKeyFile? = nil
  ) throws -> RotatingKeys {
    var next = self
    var tokens: TokenKeyFile = tokenKeys
    if step == .renew, let tokenKey { try tokens.trust(tokenKey) }
    if step == .trust, let tokenKey { try tokens.sign(with: tokenKey, at: Int64(now.timeIntervalSince1970)) }
    if step == .drop { tokens.dropOthers() }
    if tokens != tokenKeys { next.files[TokenKeyFile.name] = tokens.text }
    next.files[Self.serialFile] = "\(serial)\n"
    if step == .renew {
      next.files["admin.token"] = Administrator.newToken() + "\n"
      next.files[Administrator.generationFile] = "\(serial)\n"
    }
    let retired: String = RetiredKeys.lines(for: step, from: files, to: next.files)
    next.files[CABundle.formerFile] = CABundle(bundle).addingHash(to: files[CABundle.formerFile]) + retired
    for (folder, name) in Self.authorities {
      guard var certificates = files[folder + "ca.crt"].map({ PEM.all("CERTIFICATE", in: $0) }) else { continue }
      switch step {
      case .renew: continue
      case .trust:
        // TLS libraries look an issuer up by name, so the two CAs' names differ.
        let new = try CertificateAuthority(commonName: "\(name)@\(serial)", now: now, validity: ClusterPKI.validity)
        certificates.append(try CertificateText.pem(new.certificate))
        next.files[folder + Self.nextKey] = try new.key.serializeAsPEM().pemString + "\n"
      case .sign:
        // The store's CA may have been created since the step before.
        if !folder.isEmpty, certificates.count == 1 { continue }
        guard let key = next.files.removeValue(forKey: folder + Self.nextKey),
          let index = certificates.firstIndex(where: {
            (try? CertificateAuthority(certificatePEM: $0, keyPEM: key)) != nil
          })
        else {
          throw StartFailure(
            "pki/\(folder)\(Self.nextKey) is missing or matches no CA: copy it from another control-plane machine")
        }
        certificates.insert(certificates.remove(at: index), at: 0)
        next.files[folder + "ca.key"] = key
      case .drop: certificates = Array(certificates.prefix(1))
      }
      next.files[folder + "ca.crt"] = certificates.joined()
    }
    return next
  }

  // MARK: Between machines

  /// Encrypts the files of the next step for the machines that have this CA key.
  func seal(_ next: RotatingKeys) throws -> Data {
    Data(try ownSeal().encrypt(JSONEncoder().encode(next)))
  }

  /// - Throws: where `sealed` was made with another CA key, was changed, or is of an earlier step.
  func open(_ sealed: Data) throws -> RotatingKeys {
    guard let plain = try? ownSeal().decrypt(sealed),
      let next = try? JSONDecoder().decode(Self.self, from: plain), next.serial > serial
    else { throw StartFailure("the new keys are outdated, or can't be decrypted with this machine's pki/ca.key") }
    return next
  }

  private func ownSeal() throws -> Seal {
    Seal(derivedFrom: try authority().key.serializeAsPEM().derBytes, info: "martlet key rotation")
  }

  // MARK: On disk

  /// Saves all files in one staging file for ``installStaged(in:)``: a power loss must not separate a CA from its key.
  func stage(in directory: String) throws {
    try SecretFiles(directory: directory + "/pki").write(Self.stagedFile, bytes: Array(JSONEncoder().encode(self)))
  }

  /// Puts staged files in place, if there are any. Call it while no part runs; it may be interrupted and repeated.
  public static func installStaged(in directory: String) throws {
    let pki = SecretFiles(directory: directory + "/pki")
    guard let text = try pki.read(stagedFile) else { return }
    guard let staged = try? JSONDecoder().decode(Self.self, from: Data(text.utf8)) else {
      throw StartFailure("\(pki.directory)/\(stagedFile) is damaged: delete it, and the keys are fetched again")
    }
    func remove(_ name: String) throws {
      let path = URL(filePath: "\(pki.directory)/\(name)")
      if unlink(path.path) == 0 { return try SecretFiles(directory: path.deletingLastPathComponent().path).sync() }
      guard errno == ENOENT else { throw StartFailure("cannot remove \(path.path): \(errorText(errno))") }
    }
    if try pki.read(Administrator.generationFile) != staged.files[Administrator.generationFile] {
      // Delete only the keys: a certificate whose key is missing is reissued with the same addresses.
      let nodes = try FileManager.default.contentsOfDirectory(atPath: pki.directory)
        .filter { $0.hasPrefix("node-") && $0.hasSuffix(".key") }
      for name in leaves.map({ $0 + ".key" }) + nodes { try remove(name) }
    }
    try ClusterKeys.write(staged.files.filter { names.contains($0.key) }, dataDirectory: directory)
    for name in addedNames.filter({ staged.files[$0] == nil }) + [stagedFile] { try remove(name) }
  }

  /// Gives this machine's CAs their full lifetime again, with the keys that they have. It needs no running cluster.
  ///
  /// - Returns: the paths of the CAs' files.
  public func extendAuthorities(in directory: String, now: Date = Date()) throws -> [String] {
    var extended: [String: String] = [:]
    for (folder, _) in Self.authorities {
      guard let text = files[folder + "ca.crt"] else { continue }
      do {
        extended[folder + "ca.crt"] = try CABundle(text)
          .extended(to: now + ClusterPKI.validity, keyPEM: files[folder + "ca.key"] ?? "")
      } catch { throw StartFailure("cannot renew \(directory)/pki/\(folder)ca.crt", cause: error) }
    }
    try ClusterKeys.write(extended, dataDirectory: directory)
    return extended.keys.sorted().map { "\(directory)/pki/\($0)" }
  }
}
