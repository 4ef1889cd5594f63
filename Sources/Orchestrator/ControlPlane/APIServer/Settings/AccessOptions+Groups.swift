extension AccessOptions {
  /// The group that a flag is removed with, as `--unset-access` names it; nil for a flag that isn't about access.
  public static func group(of flag: String) -> String? { AccessGroup(flag: flag)?.rawValue }
}
