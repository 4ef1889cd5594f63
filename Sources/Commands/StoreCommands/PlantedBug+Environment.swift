import Primitives

#if PLANTED_BUGS
  import Primitives

  #if canImport(Glibc)
    import Glibc
  #endif

  // A test build takes the name of a bug from its environment, as its children do, and says so: `Scripts/find-bugs/fault-plants`.

  extension PlantedBug {
    static let variable = "MARTLET_PLANTED_BUG"

    /// Plants the bug that the environment names, if it names one.
    ///
    /// - Throws: `StartFailure` for a name that no bug has.
    static func plantNamed() throws(StartFailure) {
      guard let name = getenv(variable).map({ String(cString: $0) }), !name.isEmpty else { return }
      guard let bug = PlantedBug(rawValue: name) else {
        throw StartFailure(
          "\(variable): there is no bug '\(name)'; there are \(allCases.map(\.rawValue).joined(separator: ", "))")
      }
      bug.plant()
      let text = Array("martlet: planted: \(name)\n".utf8)
      _ = write(STDERR_FILENO, text, text.count)
    }
  }
#endif
