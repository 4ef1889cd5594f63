/// The access settings with which a restore founds a cluster that had none of Martlet's.
public enum RestoredAccess {
  /// - Parameters:
  ///   - flags: by their names; none of them may name a file.
  ///   - tokenKey: the cluster's `sa.key`.
  /// - Returns: the store's key and its value.
  public static func record(of flags: [String: [String]], tokenKey: String) throws -> (key: String, value: [UInt8]) {
    try AccessOptions.check(shared: flags)
    let setting: AccessSetting = try AccessSetting(tokenKey: tokenKey)
    return (setting.key, try setting.encode(AccessRecord(flags: flags.mapValues { AccessFlag(values: $0) })))
  }
}
