import Linux

// Martlet creates a cluster's keys at the first start only. A later replacement would lock out clients and other
// machines, make sealed records unreadable, or revive a revoked administrator.

extension ClusterPKI {
  /// In `pki`: the serial of the last step of a rotation. Absent before the first rotation.
  public static let serialFile: String = "rotation.serial"

  /// Throws if a shared key is missing although another file shows that the cluster has used it.
  ///
  /// - Parameters:
  ///   - used: the files in `pki` that the caller knows to have been in use.
  ///   - signsTokens: false where a flag names another key than `sa.key`.
  public static func checkNoKeyIsLost(in directory: String, used: [String] = [], signsTokens: Bool) throws {
    func has(_ name: String) throws -> Bool { try Disk.isPresent("\(directory)/pki/\(name)") }
    var needed: [String] = used
    // An API server writes the administrator's certificate last, so an interrupted first start lacks it.
    if try has("admin.crt"), try has("apiserver.crt") { needed += ["ca.crt", "ca.key", "sa.key", "admin.token"] }
    for (folder, leaf) in [("etcd", "member"), ("front-proxy", frontProxyName)] where try has("\(folder)/\(leaf).crt") {
      needed += ["\(folder)/ca.crt", "\(folder)/ca.key"]
    }
    if try has(serialFile) { needed.append(Administrator.generationFile) }
    if !signsTokens { needed.removeAll { $0 == TokenKeyFile.name } }
    guard let lost = try needed.first(where: { try !has($0) }) else { return }
    let path: String = "\(directory)/pki/\(lost)"
    let lastResort: String =
      switch lost {
      case TokenKeyFile.name:
        ". If no copy is left, run 'openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out \(path)'. "
          + "That ends all service account tokens, and the access settings have to be given again"
      case "admin.token": ". If no copy is left, run '(umask 077; openssl rand -hex 16 >\(path))'"
      case Administrator.generationFile: ". Without it, revoked administrators would be accepted again"
      default: ""
      }
    throw PKIError("\(path) is missing, and the cluster has used it: \(remedy)\(lastResort)")
  }
}
