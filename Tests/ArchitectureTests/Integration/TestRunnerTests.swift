import TestKit
import Testing

/// `Scripts/test` must not report success for tests that it hasn't run.
@Suite(.needs("python")) struct TestRunnerTests {
  /// Runs Python with the runner's modules, in an empty folder.
  private func run(_ code: String) throws -> String {
    let folder = TestFolder()
    let prelude = """
      import os, pathlib, sys
      os.chdir(sys.argv[1]); sys.path.insert(0, os.path.abspath("Scripts/testing"))
      import catalog, jobs, report, run_tests, silent_skips, tools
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
    ("echo ➜ Test a was cancelled: no etcd; echo Test run with 2 tests", false),
  ])
  func aSuitePassesOnlyIfAllItsTestsRan(script: String, passes: Bool) throws {
    let code = """
      pathlib.Path("allowed").write_text("# A comment\\n\\nexcused\\n"); os.environ["ALLOWED_SKIPS"] = "allowed"
      pool = jobs.Pool(); pool.run([jobs.Job("suite", ["sh", "-c", "\(script)"], set(), 2)], 1)
      print(report.summarize(pool.ended, []))
      """
    #expect(try run(code).hasSuffix(passes ? "\nTrue\n" : "\nFalse\n"))
  }

  @Test(arguments: [
    ("--all", "martlet", "build_release_tests"), ("--unit", "python", "build_release_tests ATests"),
    ("", "martlet", "build_release_tests ATests martlet martlet-store"),
    ("--filter A", "martlet", "build_release_tests ATests martlet martlet-store"),
    ("--integration --debug", "martlet", "build_tests ATests martlet martlet-store"),
    ("--filter A", "python", "build_tests ATests"), ("--filter A --release", "python", "build_release_tests ATests"),
  ])
  func theReleaseIsTestedUnlessTheFlagsSayOtherwise(flags: String, tool: String, build: String) throws {
    let code = """
      os.environ.pop("MARTLET_BINARY", None)
      for name in "release", "debug":
          os.makedirs(f".build/{name}"); pathlib.Path(f".build/{name}/martlet").touch(0o755)
      tools.call = lambda script, *targets: not print(script.split()[0], *targets)
      sys.argv[1:] = "\(flags)".split()
      program = run_tests.build({"ATests"}, tools.resolve(["\(tool)"]), run_tests.parse_arguments()[0])[0]
      print(*(pathlib.Path(path).parent.name for path in (program, os.environ.get("MARTLET_BINARY", program))))
      """
    let folders = build.hasPrefix("build_release") ? "release release" : "debug debug"
    #expect(try run(code) == "\(build)\n\(folders)\n")
  }

  @Test(arguments: [
    ("", "unit kubectl curl; kubectl"), ("--all", "unit kubectl curl chromium; chromium curl kubectl"),
    ("--integration", "kubectl curl chromium; chromium curl kubectl"),
    ("--filter .", "unit kubectl curl chromium older-build; chromium curl git kubectl older-build"),
  ])
  func aPlainRunInstallsOnlyWhatScriptsRunDoes(flags: String, chosenAndInstalled: String) throws {
    let code = """
      known = [catalog.Test("unit", "", pathlib.Path("A"), set())] + [
          catalog.Test(name, "", pathlib.Path("Integration"), {name}) for name in "kubectl curl chromium older-build".split()]
      installed = []
      tools.provide = lambda wanted: installed.extend(sorted(tool.name for tool in wanted))
      tools.call = lambda *_: True
      sys.argv[1:] = "\(flags)".split()
      options = run_tests.parse_arguments()[0]
      chosen = run_tests.choose(known, options)
      run_tests.prepare(chosen, options.is_basic)
      print(" ".join(test.suite for test in chosen) + ";", *installed)
      """
    #expect(try run(code).split(separator: "\n").last == chosenAndInstalled[...])
  }

  /// Each job waits until all three have started, which requires the pool to exceed its normal limit of one job.
  @Test(arguments: [(2, 2, true), (0, 2, false), (2, 1, false)])
  func moreSuitesThanCoresRunOnlyInSpareTime(spareCores: Int, extra: Int, passes: Bool) throws {
    let code = """
      import time
      jobs.SPARE_SECONDS = 0; jobs.spare_seconds = lambda: \(spareCores) * time.monotonic()
      wait = 'touch $0; for _ in $(seq \(passes ? 600 : 10)); do [ -e a -a -e b -a -e c ] && exit; sleep 0.1; done; exit 1'
      pool = jobs.Pool(); pool.run([jobs.Job(name, ["sh", "-c", wait, name], set()) for name in "abc"], 1, \(extra))
      print(not any(job.failure for job in pool.ended))
      """
    #expect(try run(code).hasSuffix(passes ? "\nTrue\n" : "\nFalse\n"))
  }

  @Test func backgroundJobsTakeNoSuitesPlace() throws {
    let code = """
      suite, idle = jobs.Job("suite", [], set()), jobs.Job("idle", [], set(), is_background=True)
      cases = [(suite, [idle] * 2), (idle, [suite] * 2), (idle, [idle] * 2)]
      print(*(jobs.may_start(job, running, 2) for job, running in cases))
      """
    #expect(try run(code).hasSuffix("True True False\n"))
  }

  @Test func noTestEndsWithoutAReport() throws {
    let places = try run(#"print(*silent_skips.find(pathlib.Path(sys.argv[1], "Tests")))"#)
    #expect(places == "\n", "use #require, .enabled(if:), reportSkip or testkit.skips; see Docs/Internals/Testing.md")
  }

  @Test(arguments: [
    ("guard isThere else { return }", 1), ("if isAbsent {\\n      return\\n    }", 1),
    ("if Peers.etcd != nil { check() }", 1), ("guard isThere else { return reportSkip(of: a, because: b) }", 0),
    ("guard isThere else {\\n      Issue.record()\\n      return\\n    }", 0),
  ])
  func aSilentSkipIsFound(statement: String, findings: Int) throws {
    let code = """
      pathlib.Path("A.swift").write_text("  @Test func a() {\\n    \(statement)\\n  }\\n")
      print(len(silent_skips.find(pathlib.Path())))
      """
    #expect(try run(code) == "\(findings)\n")
  }

  /// The script's output is captured, because `Program.run` would pass its skip on to this suite's own log.
  @Test func aSkipInPythonIsReported() throws {
    let code = """
      import contextlib, io, unittest
      sys.path.append(sys.argv[1] + "/Tests/EndToEnd")
      from testkit import skips
      class Case(unittest.TestCase):
          def test(self): self.skipTest("no tool")
      with contextlib.redirect_stdout(io.StringIO()) as output: skips.Runner(io.StringIO()).run(Case("test"))
      print(*report.SKIP.findall(output.getvalue()))
      """
    #expect(try run(code) == "__main__.Case.test skipped: no tool\n")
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
