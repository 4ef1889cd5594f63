import Linux

/// The versions that the programs and their packages report.
public enum Version {
  /// Raised by hand, with a new section in `CHANGELOG.md`.
  private static let series: String = "0.5"

  /// The series, then the time of the commit in UTC: 0.5.20270110093000. A count of commits would be wrong in a
  /// shallow clone. A program without a `BuildStamp` is 0.5.0, which sorts before the others.
  public static let martlet: String = {
    let build = BuildStamp.current
    return series + "." + (build.commit.allSatisfy { $0 == "0" } ? "0" : build.date.filter(\.isNumber))
  }()
}
