/// The commit that the program was built from, and its date.
///
/// `Scripts/prepare/stamp-build` writes them into the linked program, so a new commit recompiles nothing. A program
/// without a stamp has a commit of zeros.
public struct BuildStamp: Sendable {
  public let commit: String
  public let date: String
  /// `clean`, or `dirty` where files differed from the commit.
  public let treeState: String

  public static let current = BuildStamp()

  /// The optimizer must not know the text: it changes after linking.
  @inline(never) @_optimize(none) private static func text() -> String {
    let stamp: StaticString = "martlet-build 0000000000000000000000000000000000000000 1970-01-01T00:00:00Z dirty"
    return stamp.description
  }

  private init() {
    let parts = Self.text().split(separator: " ").map(String.init)
    (commit, date, treeState) = (parts[1], parts[2], parts[3])
  }
}
