import Glibc

/// The switches of the planted bugs. `Scripts/prepare/plant-bugs` adds this file to its copy of `Primitives`.
public enum PlantedBug {
  private static let names: [Substring] = "NAMES".split(separator: " ")

  /// For each bug, whether `MARTLET_PLANTED_BUG` names it.
  public static let isOn: [Bool] = {
    let chosen: [Substring] = getenv("MARTLET_PLANTED_BUG").map { String(cString: $0).split(separator: ",") } ?? []
    for name in chosen {
      let isKnown: Bool = names.contains(name)
      // `martlet-faults` reads this line, to be sure that its members have the bug.
      let line: String = isKnown ? "planted: \(name)\n" : "MARTLET_PLANTED_BUG: there is no bug '\(name)'\n"
      _ = write(STDERR_FILENO, line, line.utf8.count)
      if !isKnown { exit(64) }
    }
    return names.map(chosen.contains)
  }()
}
