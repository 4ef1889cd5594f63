import ClusterPlan
import Linux
import Primitives

/// Marks the data directory of a machine that has seen its original alive.
///
/// The refusal must last. Otherwise the copy would take its original's place at that machine's next restart.
public enum CopyMark {
  public static let fileName: String = ".martlet-copy-of"

  /// - Throws: if the directory has the mark.
  public static func check(in directory: String) throws {
    let path: String = "\(directory)/\(fileName)"
    guard let original = try Disk.ifPresent(Disk.read(path)) else { return }
    throw refusal(String(decoding: original, as: UTF8.self), directory)
  }

  /// - Returns: the error to stop with.
  public static func set(in directory: String, original: String) -> StartFailure {
    // On a full disk the start is refused all the same.
    try? SecretFiles(directory: directory).write(fileName, original)
    return refusal(original, directory)
  }

  /// - Returns: whether the directory had the mark.
  static func remove(in directory: String) throws -> Bool {
    guard try Disk.isPresent("\(directory)/\(fileName)") else { return false }
    try Disk.removeTree("\(directory)/\(fileName)")
    try Disk.syncDirectory(directory)
    return true
  }

  private static func refusal(_ original: String, _ directory: String) -> StartFailure {
    let advice: HistoryAdvice = HistoryAdvice(directory: directory)
    return StartFailure(
      "this machine has the same data directory as the one at \(original), which is in the cluster. One is a copy of the "
        + "other. If this is the copy, \(advice.leaveAndJoin). If this is the original, "
        + "its volumes may be the newer ones: turn the other machine off for good, and run "
        + "\(advice.command("reinstate"))")
  }
}
