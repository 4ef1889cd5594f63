import Foundation

#if canImport(Glibc)
  import Glibc
#endif

/// An executable that tests start.
///
/// Output goes to files, so that no program ever waits for a test to read, and a test can look at what was
/// printed so far at any time.
public struct Program: Sendable {
  public let path: String

  public init(path: String) { self.path = path }

  /// Runs the program to its end.
  ///
  /// - Parameters:
  ///   - environment: variables added to those of the test.
  ///   - seconds: after which it is killed and an error thrown.
  public func run(
    _ arguments: [String], input: String = "", environment: [String: String] = [:],
    seconds: Double = 30
  ) throws -> Outcome {
    let running = try start(arguments, input: input, environment: environment)
    guard running.waitUntilExit(seconds: seconds) else {
      running.kill()
      throw ProgramError(
        "\(path) \(arguments.joined(separator: " ")) did not end in \(seconds) s; it printed:\n"
          + running.output + running.errors)
    }
    let outcome = Outcome(output: running.output, errors: running.errors, status: running.status ?? -1)
    forwardSkips(in: outcome.output)
    forwardSkips(in: outcome.errors)
    return outcome
  }

  /// Runs a step of a test's set-up. A status other than 0 ends the test, with the program's own message.
  public func setUp(_ arguments: [String]) throws {
    let outcome = try run(arguments, seconds: 120)
    guard outcome.status == 0 else {
      throw ProgramError("\(path) \(arguments.joined(separator: " ")): \(outcome.output)\(outcome.errors)")
    }
  }

  /// Starts the program and leaves it running.
  ///
  /// - Parameters:
  ///   - input: nil for a pipe that stays open; see ``RunningProgram/input``.
  ///   - directory: its working directory; nil for the test's own.
  public func start(
    _ arguments: [String], input: String? = "", environment: [String: String] = [:],
    directory: String? = nil
  ) throws -> RunningProgram {
    try RunningProgram(
      path: path, arguments: arguments, input: input, environment: environment,
      directory: directory)
  }

  /// What a program left behind.
  public struct Outcome: Sendable {
    /// Standard output.
    public var output: String
    /// Standard error.
    public var errors: String
    /// The exit status, or the signal's number if one ended it.
    public var status: Int32
  }
}

/// A program that could not be run or did not do as it should.
public struct ProgramError: Error, CustomStringConvertible {
  public let description: String
  public init(_ description: String) { self.description = description }
}

/// A fresh folder that goes away with its last reference.
public final class TestFolder: Sendable {
  public let path: String

  public init() {
    path = NSTemporaryDirectory() + "martlet-test-\(UUID().uuidString)"
    try? FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
  }

  deinit { try? FileManager.default.removeItem(atPath: path) }

  /// Makes a link to itself, which not even root can read, and returns its path.
  @discardableResult
  public func makeUnreadable(_ name: String) throws -> String {
    let link: URL = URL(filePath: "\(path)/\(name)")
    try FileManager.default.createDirectory(at: link.deletingLastPathComponent(), withIntermediateDirectories: true)
    try FileManager.default.createSymbolicLink(atPath: link.path, withDestinationPath: link.path)
    return link.path
  }
}

/// Does two things at a time, which wait more than they compute.
///
/// - Throws: what the first threw, or else the second; both come to their end.
public func atOnce<First, Second>(
  _ first: () throws -> First, _ second: () throws -> Second
) throws -> (First, Second) {
  let results: (Result<First, any Error>?, Result<Second, any Error>?) = withoutActuallyEscaping(first) { first in
    withoutActuallyEscaping(second) { second in
      let one = Side(first)
      let other = Side(second)
      DispatchQueue.concurrentPerform(iterations: 2) { if $0 == 0 { one.run() } else { other.run() } }
      return (one.result, other.result)
    }
  }
  guard case (let first?, let second?) = results else {
    throw ProgramError("one of two things was not done")
  }
  return (try first.get(), try second.get())
}

/// One of two things that are done at a time: touched by one thread, and by its maker when that has ended.
private final class Side<Value>: @unchecked Sendable {
  private let work: () throws -> Value
  private(set) var result: Result<Value, any Error>?
  init(_ work: @escaping () throws -> Value) { self.work = work }
  func run() { result = Result(catching: work) }
}

/// Asks again and again until the answer is true; false if the time ran out first.
///
/// - Parameter seconds: enough on an idle machine. A busy one gets four times as much, which costs nothing where the
///   answer comes.
public func waitUntil(
  seconds: Double, every interval: Double = 0.02, _ condition: () throws -> Bool
) rethrows -> Bool {
  let end = DispatchTime.now().uptimeNanoseconds + UInt64(seconds * 4e9)
  while true {
    if try condition() { return true }
    if DispatchTime.now().uptimeNanoseconds >= end { return false }
    usleep(UInt32(interval * 1e6))
  }
}
