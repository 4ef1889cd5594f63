import Foundation
import Linux

/// The release of another process of Martlet, such as the one that an upgrade is about to replace.
public struct RunningRelease: Sendable, CustomStringConvertible {
  /// The first release with all the changed defaults that `check-restart` looks for.
  private static let releaseOfChanges: [Int] = [0, 5]

  /// The version that the process's program prints, or `an unknown release`.
  public let description: String

  /// - Parameter banner: what `--version` prints.
  init(banner: String) {
    description = banner.split(separator: " ").dropFirst().first.map(String.init) ?? "an unknown release"
  }

  /// Blocks while it runs the process's program.
  public init(ofProcess pid: Int32) {
    let banner: Data? = try? SystemProgram(ofProcess: pid)?.output(["--version"])
    self.init(banner: String(decoding: banner ?? Data(), as: UTF8.self))
  }

  /// An unknown release counts as an earlier one, so that the checks run.
  public var precedesChangedDefaults: Bool {
    description.split(separator: ".").compactMap { Int($0) }.lexicographicallyPrecedes(Self.releaseOfChanges)
  }
}
