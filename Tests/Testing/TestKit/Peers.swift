import Foundation

/// The locations of the programs used by tests that run real processes.
public enum Peers {
  /// The root of the repository: the folder above this file that contains `Package.swift`, with symlinks resolved.
  public static let repository: String = {
    var url = URL(fileURLWithPath: #filePath).resolvingSymlinksInPath()
    repeat {
      url.deleteLastPathComponent()
    } while url.path != "/" && !FileManager.default.fileExists(atPath: url.path + "/Package.swift")
    return url.path
  }()

  /// The `martlet` under test: `MARTLET_BINARY`, or else the one that was built with the tests.
  public static let martlet = find([ProcessInfo.processInfo.environment["MARTLET_BINARY"], built("martlet").path])
  /// The `martlet-store` next to the `martlet` under test.
  public static let martletStore: Program? = find([martlet.map { $0.path + "-store" }, built("martlet-store").path])
  /// An older build of `martlet`, which `Scripts/find-bugs/upgrade-run` makes; nil unless `MARTLET_OLDER_BINARY` names it.
  public static let olderMartlet = find([ProcessInfo.processInfo.environment["MARTLET_OLDER_BINARY"]])
  /// The real etcd 3.5, which `Scripts/prepare/fetch-peers` fetches.
  public static let etcd = find(["\(repository)/.cache/peers/etcd"])
  /// etcdctl 3.5, from the same place.
  public static let etcdctl = find(["\(repository)/.cache/peers/etcdctl"])
  /// etcdutl 3.5, from the same place.
  public static let etcdutl = find(["\(repository)/.cache/peers/etcdutl"])
  /// Debian's etcdctl, 3.4.
  public static let debianEtcdctl = find(["/usr/bin/etcdctl"])
  /// kubectl: the one that `Scripts/prepare/fetch-peers` fetches, or else the system's.
  public static let kubectl = find([
    "\(repository)/.cache/peers/kubectl", "/usr/bin/kubectl", "/usr/local/bin/kubectl",
  ])
  /// The distribution project's registry of images.
  public static let imageRegistry = find(["\(repository)/.cache/peers/docker-registry", "/usr/bin/docker-registry"])
  /// A Python with grpcio and grpcio-tools, which `Scripts/prepare/fetch-peers` sets up.
  public static let python = find(["\(repository)/.cache/venv/bin/python"])

  /// A program of this package, from the same build as the running one.
  public static func built(_ name: String) -> Program {
    let folder: URL = URL(fileURLWithPath: "/proc/self/exe").resolvingSymlinksInPath().deletingLastPathComponent()
    return Program(path: "\(folder.path)/\(name)")
  }

  /// A program of Kubernetes 1.34, such as `kube-scheduler` or `kubeadm`, which `Scripts/prepare/fetch-peers` fetches.
  public static func kubernetes(_ name: String) -> Program? {
    find(["\(repository)/.cache/peers/kubernetes-1.34/bin/\(name)"])
  }

  private static func find(_ candidates: [String?]) -> Program? {
    candidates.compactMap { $0 }.first { FileManager.default.isExecutableFile(atPath: $0) }
      .map { Program(path: $0) }
  }
}
