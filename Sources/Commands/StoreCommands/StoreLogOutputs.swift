import Diagnostics
import Foundation
import Logging
import Primitives

/// Where a member's log goes: `--log-outputs`, and how its file is rotated.
package struct StoreLogOutputs: Sendable {
  private enum Output: Equatable {
    case standardError
    case standardOutput
    case file(String)
  }

  private var outputs: [Output] = []
  /// Nil if the file isn't rotated, and grows until an external tool handles it.
  private var rotation: LogRotation?

  /// The outputs that have special names. A service's standard error goes to systemd's journal.
  private static let names: [String: Output] = [
    "default": .standardError, "stderr": .standardError, "/dev/stderr": .standardError,
    "systemd/journal": .standardError, "stdout": .standardOutput, "/dev/stdout": .standardOutput,
  ]

  /// The values of `--log-outputs` that name no file.
  package static var streamNames: [String] { Array(names.keys) }

  init(_ flags: StoreOperationFlags) throws {
    // A list may be enclosed in brackets, as in the configuration file.
    let names = flags.logOutputs.trimmingCharacters(in: CharacterSet(charactersIn: "[] ")).split(separator: ",")
    for name in names.map({ $0.trimmingCharacters(in: .whitespaces) }) where !name.isEmpty {
      let path = name.hasPrefix("file://") ? String(name.dropFirst("file://".count)) : name
      let output = Self.names[path] ?? .file(path)
      if !outputs.contains(output) { outputs.append(output) }
    }
    if outputs.isEmpty { outputs = [.standardError] }
    guard flags.enableLogRotation else { return }
    rotation = try LogRotation(json: flags.logRotationConfigJson)
    guard files == 1 else {
      throw UsageFailure("--enable-log-rotation needs one file in --log-outputs, not \(files)")
    }
  }

  private var files: Int { outputs.count { $0 != .standardError && $0 != .standardOutput } }

  var hasFile: Bool { files > 0 }

  /// Opens the files.
  ///
  /// - Returns: a factory for log handlers.
  /// - Throws: `StartFailure` for a file that can't be written.
  func open() throws -> @Sendable (String) -> any LogHandler {
    let makers = try outputs.map { try maker(for: $0) }
    if makers.count == 1 { return makers[0] }
    return { label in
      let handlers: [any LogHandler] = makers.map { $0(label) }
      return MultiplexLogHandler(handlers)
    }
  }

  private func maker(for output: Output) throws -> @Sendable (String) -> any LogHandler {
    switch output {
    case .standardError: return LogLines.standardError.handler
    case .standardOutput: return LogLines.standardOutput.handler
    case .file(let path):
      let file = try LogFile(path, rotation: rotation)
      return LogLines { file.write($0) }.handler
    }
  }
}
