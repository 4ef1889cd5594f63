import ArgumentParser
import Glibc
import Logging
import Synchronization

/// How this process writes its log.
public enum LogFormat: Sendable {
  case text
  /// JSON with the keys of etcd's logger: `--log-format=json`.
  case etcd
  /// JSON with the keys of Kubernetes' components: `--logging-format=json`.
  case kubernetes

  private static let chosen: Mutex<LogFormat> = Mutex(.text)

  public static var current: LogFormat { chosen.withLock { $0 } }

  /// Sets the format before the arguments are parsed, so that a complaint about them is JSON too.
  public static func choose(arguments: [String], environment: [String: String]) {
    let isStore = arguments.first == "store"
    var value = isStore ? environment["ETCD_LOG_FORMAT"] : nil
    // The arguments of `ctl` are users' keys and values.
    for (position, argument) in arguments.enumerated() where argument.hasPrefix("-") && arguments.first != "ctl" {
      let parts = argument.drop { $0 == "-" }.split(separator: "=", maxSplits: 1).map(String.init)
      guard let name = parts.first, ["log-format", "logging-format"].contains(name.trimmingPrefix("experimental-"))
      else {
        continue
      }
      value = parts.count > 1 ? parts[1] : arguments.dropFirst(position + 1).first
    }
    chosen.withLock { $0 = value != "json" ? .text : isStore ? .etcd : .kubernetes }
  }

  /// The flags that make a component of `martlet up` log in this format.
  public func flags(forPart part: String) -> [String] {
    if self == .text || part == "node-space" { return [] }
    return [part == "store" ? "--log-format=json" : "--logging-format=json"]
  }
}

/// Prints a progress message of `martlet up` or a related command for the operator.
///
/// - Parameter line: a template, as `LogTemplate` describes.
public func say(_ line: String, metadata: Logger.Metadata = [:], file: String = #fileID, at number: UInt = #line) {
  if LogFormat.current == .text {
    print("martlet: \(LogTemplate.sentence(line, metadata).text)")
    fflush(nil)
  } else {
    Logger(label: "up", factory: LogLines.standardOutput.handler)
      .info("\(line)", metadata: metadata, file: file, line: number)
  }
}

/// Writes a line to standard output without buffering it.
public func printNow(_ line: String) { _ = LogFile.write(line + "\n", to: STDOUT_FILENO) }

/// Writes a line to standard error.
public func printError(_ line: String) { _ = LogFile.write(line + "\n", to: STDERR_FILENO) }
