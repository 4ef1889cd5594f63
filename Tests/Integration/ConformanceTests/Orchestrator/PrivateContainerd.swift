import Foundation
import TestKit

/// With `MARTLET_TEST_RUNTIME=containerd`, the runtime of each ``LocalClusterFixture`` that has one node.
final class PrivateContainerd {
  static let isWanted: Bool = ProcessInfo.processInfo.environment["MARTLET_TEST_RUNTIME"] == "containerd"

  private let folder: TestFolder = TestFolder()
  private let daemon: RunningProgram

  /// For `martlet up`.
  var flags: [String] {
    ["--container-runtime-endpoint", folder.path + "/socket", "--preload-image", folder.path + "/pause"]
  }

  init() throws {
    let path = folder.path
    try Program(path: Peers.repository + "/Scripts/prepare/make-busybox-image")
      .setUp([path + "/pause", "localhost/pause:1", #"["sleep","2147483647"]"#])
    try FileManager.default.createSymbolicLink(atPath: path + "/loopback", withDestinationPath: "/usr/lib/cni/loopback")
    try """
    version = 2
    root = "\(path)/root"
    state = "\(path)/state"
    disabled_plugins = ["io.containerd.internal.v1.opt"]
    grpc.address = "\(path)/socket"
    [plugins."io.containerd.grpc.v1.cri"]
    sandbox_image = "localhost/pause:1"
    restrict_oom_score_adj = true
    netns_mounts_under_state_dir = true
    cni = { bin_dir = "\(path)", conf_dir = "\(path)/net.d" }
    """.write(toFile: path + "/config.toml", atomically: true, encoding: .utf8)
    daemon = try Program(path: "/usr/bin/containerd").start(["--config", path + "/config.toml"])
  }

  deinit { daemon.kill() }
}
