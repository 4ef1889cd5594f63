import ClusterPlan
import Linux
import Primitives

/// Refuses a folder in which Martlet would overwrite, delete or deploy the user's files.
public enum FirstStart {
  private static let namedFiles: Int = 8

  /// Checks the folder of a node's agent, which `martlet node` may be given without `martlet up`.
  ///
  /// - Parameter hasImages: whether the image store is in this folder.
  public static func check(nodeFolder directory: String, hasImages: Bool) throws {
    try refuse(clashes(in: DataLayout(ofNodeIn: directory, hasImages: hasImages)), in: directory)
  }

  /// Checks a data directory that has no lock file.
  ///
  /// - Returns: the user's files: all that is at the top, and below it whatever is named like Martlet's files.
  static func usersFiles(in directory: String) throws -> [String] {
    let layout: DataLayout = try DataLayout(of: directory, isWorker: true)
    let names: [String] = try Disk.list(directory)
    if hasBeenUsed(directory) {
      return names.filter { layout.entries[$0] == nil && !layout.folders.contains($0) }
    }
    // The nodes' names aren't known yet.
    let kubeconfigs: [String] = names.filter { $0.hasPrefix("node-") && $0.hasSuffix(".kubeconfig") }
    try refuse(clashes(in: layout) + kubeconfigs, in: directory)
    if names.contains(".git"), try !Disk.list(directory + "/manifests").isEmpty {
      throw StartFailure(
        "\(directory) is a git checkout, whose manifests/ Martlet would apply to the new cluster. Give a --data-dir "
          + "of its own, and copy the manifests there that should be applied")
    }
    let shared: [String] = layout.entries.filter { $0.value == .shared }.map(\.key)
    return Set(names.filter { layout.entries[$0] == nil } + shared).sorted()
  }

  /// Whether the files are Martlet's although the lock file is missing: parts have run alone, or the data was copied.
  private static func hasBeenUsed(_ directory: String) -> Bool {
    func has(_ paths: String...) -> Bool { paths.allSatisfy { Disk.exists("\(directory)/\($0)") } }
    return has("pki/ca.crt", "node.kubeconfig") || has("pki/sa.key", "controller-manager.kubeconfig")
      || has("pki/ca.key", MachineState.fileName)
      || (try? MachineState(directory: directory)) ?? MachineState() != MachineState()
  }

  private static func clashes(in layout: DataLayout) -> [String] {
    layout.entries.filter { $0.value == .exclusive }.map(\.key)
  }

  private static func refuse(_ clashes: [String], in directory: String) throws {
    let paths: [String] = Set(clashes).sorted()
    guard !paths.isEmpty else { return }
    let rest: String = paths.count > namedFiles ? " and \(paths.count - namedFiles) more" : ""
    throw StartFailure(
      "\(directory) has files that Martlet didn't create, and would overwrite or delete: "
        + "\(paths.prefix(namedFiles).joined(separator: ", "))\(rest). Move them away, or give another --data-dir")
  }
}
