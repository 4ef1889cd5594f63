import Foundation
import Linux
import Primitives

/// The files of a machine's keepalived. They are in memory, so that it can still give the address up when the data
/// directory's disk has failed.
struct KeepalivedFiles: Sendable {
  /// Runs keepalived, given as arguments after the files' directory, beside three subshells:
  ///
  /// 1. The first ends it when `martlet up` was killed, which closes its input.
  /// 2. The second sets its priority to the least unless the proof was renewed within 5 s, and ends the others with it.
  /// 3. The third copies its output into the log, so that keepalived never waits for the disk.
  static let script: String = """
    d=$1; shift; exec 3<&0
    (read _ <&3; kill 0) &
    (while sleep 5 && kill -0 $$; do
      if [ -s "$d/proof" ]; then true >"$d/proof"; else echo 0 >"$d/priority"; fi
    done 2>/dev/null; kill 0) &
    (while IFS= read -r line; do printf '%s\\n' "$line"; done <"$d/output") &
    exec "$@" >"$d/output" 2>&1 3<&-
    """

  let directory: String

  /// Machines that are containers of one host may share `/run`, and have the same path for their data.
  init(dataDirectory: String) {
    let network: String = (try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/ns/net")) ?? ""
    directory =
      "/run/martlet/keepalived-\(network.filter(\.isNumber))-\(ClusterShape.bridgeName(directory: dataDirectory))"
  }

  subscript(name: String) -> String { "\(directory)/\(name)" }

  func prepare(configuration: String) throws {
    try? Disk.removeTree(directory)
    try Disk.makeDirectories(directory)
    try Disk.write(Array("0\n".utf8), to: self["priority"], isDurable: false)
    try Disk.write(Array(configuration.utf8), to: self["conf"], isDurable: false)
    guard mkfifo(self["output"], 0o600) == 0 else { throw SystemError("create", self["output"]) }
  }

  /// Keeps the priority in force for some seconds more.
  func renewProof() { try? Descriptor(opening: self["proof"], O_WRONLY | O_CREAT).writeAll([UInt8(ascii: "\n")]) }

  func set(priority: Int) {
    guard Disk.readLine(self["priority"]) != "\(priority)" else { return }
    try? Disk.write(Array("\(priority)\n".utf8), to: self["priority"], isDurable: false)
  }

  func remove() {
    guard Disk.exists(directory) else { return }
    try? Disk.removeTree(directory)
    rmdir("/run/martlet")
  }
}
