import Linux
import Primitives
import StoreMember

/// The parts' flags that a move from kubeadm has kept, in a file of the data directory.
///
/// Every `martlet up` adds them to its `--extra-config`, so no restriction depends on what the operator types.
struct KubeadmFlags: Equatable {
  static let fileName: String = ".martlet-kubeadm-flags"
  private static let heading: String = "# Each line is an --extra-config of every 'martlet up' in this directory.\n"

  var flags: [PartFlag] = []

  var text: String { Self.heading + flags.map { "\($0.title)=\($0.value)\n" }.joined() }

  /// The values of `--extra-config` for a start. A given flag replaces the kept ones of its name.
  func merged(with given: [String]) throws -> [String] {
    let replaced: Set<String> = Set(try given.map { try PartFlag($0).title })
    return flags.filter { !replaced.contains($0.title) }.map { "\($0.title)=\($0.value)" } + given
  }

  /// The words that give a joining machine the flags of its parts, quoted for a shell.
  func joinWords(isControlPlane: Bool) -> [String] {
    flags.filter { isControlPlane || ["node", "proxy"].contains($0.part) }
      .flatMap { ["--extra-config", "\($0.title.shellWord)=\($0.value.shellWord)"] }
  }
}

extension KubeadmFlags {
  /// Empty if the directory has no such file.
  init(directory: String) throws {
    // A directory that can't be entered fails the start with a message of its own.
    guard Disk.exists(directory + "/."), let text: String = try SecretFiles(directory: directory).read(Self.fileName)
    else { return }
    do {
      flags = try text.split(whereSeparator: \.isNewline).filter { !$0.hasPrefix("#") }.map { try PartFlag(String($0)) }
    } catch { throw StartFailure("cannot read \(directory)/\(Self.fileName)", cause: error) }
  }
}
