import TestKit
import Testing

/// `Scripts/test` must not pass what it hasn't run.
@Suite(.needs("python")) struct TestRunnerTests {
  /// Runs Python with the runner's modules, in an empty folder.
  private func run(_ code: String) throws -> String {
    let folder = TestFolder()
    let prelude = """
      import os, pathlib, sys
      os.chdir(sys.argv[1]); sys.path.insert(0, os.path.abspath("Scripts/testing"))
      import catalog, jobs, report, run_tests, tools
      os.chdir(sys.argv[2])

      """
    let outcome = try Program(path: "/usr/bin/python3").run(["-Bc", prelude + code, Peers.repository, folder.path])
    return outcome.output + outcome.errors
  }

  @Test(arguments: [
    ("echo Test run with 2 tests", true), ("echo Test run with 1 test", false), ("true", false),
    ("echo Test run with 2 tests; exit 1", false), ("echo Test run with 2 tests; kill -9 $$", false),
    ("echo ➜ Test a skipped: excused; echo Test run with 2 tests", true),
    ("echo ➜ Test a skipped: no etcd; echo Test run with 2 tests", false),
  ])
  func aSuitePassesOnlyIfAllItsTestsRan(script: String, passes: Bool) throws {
    let code = """
      pathlib.Path("allowed").write_text("# A comment\\n\\nexcused\\n"); os.environ["ALLOWED_SKIPS"] = "allowed"
      pool = jobs.Pool(); pool.run([jobs.Job("suite", ["sh", "-c", "\(script)"], set(), 2)], 1)
      print(report.summarize(pool.ended, []))
      """
    #expect(try run(code).hasSuffix(passes ? "\nTrue\n" : "\nFalse\n"))
  }

  @Test(arguments: [("", true), ("--debug", false)])
  func theReleaseIsTestedUnlessTheFlagsSayOtherwise(flags: String, isRelease: Bool) throws {
    let code = """
      os.environ.pop("MARTLET_BINARY", None)
      os.makedirs(".build/release"); pathlib.Path(".build/release/martlet").touch(0o755)
      builds = []
      tools.call = lambda script, *targets: not builds.append((script.split()[0], targets))
      sys.argv[1:] = "--integration \(flags)".split()
      run_tests.build({"ATests"}, tools.resolve(["martlet"]), run_tests.parse_arguments()[0])
      print(builds[0][0], "martlet" in builds[0][1], "MARTLET_BINARY" in os.environ)
      """
    #expect(try run(code).hasSuffix(isRelease ? "build_release True True\n" : "build_tests True False\n"))
  }

  @Test func theReportShowsAFailureAmidLongOutput() throws {
    let shown = try run(#"print(report.excerpt("ok\n" * 500 + "Traceback\nthe cause\n" + "log\n" * 500))"#)
    #expect(shown.contains("the cause") && shown.count < 500)
  }

  @Test(arguments: [("curl", 8), ("machines", 4), ("cluster", 1)])
  func toolsLimitTheSuitesOnEightCores(tool: String, most: Int) throws {
    let code = """
      job = jobs.Job("suite", [], tools.resolve(["\(tool)"]))
      print(sum(jobs.may_start(job, [job] * running, 8) for running in range(20)))
      """
    #expect(try run(code) == "\(most)\n")
  }

  @Test(arguments: [("ATests/Integration", ""), ("ATests", "(.needs(\"etcd\"))")])
  func folderAndDeclarationMustAgree(folder: String, traits: String) throws {
    let code = """
      os.makedirs("Tests/\(folder)")
      pathlib.Path("Tests/\(folder)/B.swift").write_text('struct B {\\n  @Test\(traits) func c() {}\\n}')
      catalog.swift_tests()
      """
    #expect(try run(code).contains("ATests.B/c(): tests in a folder named Integration"))
  }

  @Test(arguments: [("liblz4-dev python3", 0), ("liblz4-dev no-such-program", 1)])
  func packagesAreFoundWithoutDpkg(packages: String, status: Int32) throws {
    let script = #". "$0/Scripts/lib.sh"; dpkg-query() { return 127; }; can_install() { false; }; need $1"#
    let outcome = try Program(path: "/bin/bash").run(["-c", script, Peers.repository, packages])
    #expect(outcome.status == status)
    #expect(outcome.errors.contains("missing: no-such-program.") == (status != 0))
  }
}
