import Primitives

/// The value of `--write-kubeconfig-mode`.
public enum KubeconfigMode {
  public static func parse(_ text: String) throws -> UInt32 {
    guard let mode = UInt32(text, radix: 8), mode <= 0o777, mode & 0o400 != 0 else {
      throw UsageFailure(
        "--write-kubeconfig-mode must be an octal mode that lets the owner read, such as 0644, not '\(text)'")
    }
    return mode
  }
}
