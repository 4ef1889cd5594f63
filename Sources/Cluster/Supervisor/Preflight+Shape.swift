import ClusterPlan
import Glibc
import KubeClient
import Linux
import Machines
import NIOSSL
import Primitives
import StoreMember
import TLSTrust

extension Preflight {
  /// Runs the checks that don't depend on the machine's role in a cluster, in the order most useful to the user.
  public static func checkMachine(_ options: UpOptions) throws {
    StartReserve(dataDirectory: options.directory).releaseIfNeeded()
    try lock(options.directory)
    // Logs name users and objects. An existing folder keeps its mode: a log shipper may depend on it.
    guard mkdir(options.directory + "/logs", 0o750) == 0 || errno == EEXIST else {
      throw StartFailure("cannot create \(options.directory)/logs: \(errorText(errno))")
    }
    // A machine that has run must start on a full disk, too: its node then makes room.
    if access("\(options.directory)/\(MachineState.fileName)", F_OK) != 0 { try checkSpace(options.directory) }
    guard options.nodeCount > 0 else { return }
    if options.extra["node"]?.contains(where: { $0.hasPrefix("--container-runtime-endpoint") }) != true {
      try checkTool("crun", package: "crun")
    }
    try checkTool("nft", package: "nftables")
    guard geteuid() == 0 else {
      throw StartFailure(
        "a node runs containers and needs root: run as root, or start without a node: --no-node")
    }
  }

  /// A majority of members without data would found an empty store beside the one that has the data, and be ready.
  private static func checkFounders(of shape: ClusterShape) throws {
    let folder: String = shape.directory + "/store"
    let empty: [String] = try shape.members.map(\.name).filter { try Disk.list("\(folder)/\($0)").isEmpty }
    let founders: [ClusterShape.Member] = ClusterShape.founders(shape.options)
    guard shape.origin == .found, empty.count * 2 > founders.count else { return }
    let new: UInt64 = StoreIdentity.clusterID(
      members: founders.map { StoreIdentity.memberID(peerURLs: [$0.peerURL], token: MachineState.clusterToken) })
    let others: [String] = try Disk.list(folder).sorted().filter {
      StoreIdentity.clusterID(ofDataIn: "\(folder)/\($0)") ?? new != new
    }
    guard !others.isEmpty else { return }
    throw StartFailure(
      "the store's data is in \(others.joined(separator: ", ")) below \(folder), and \(empty.joined(separator: ", ")) would "
        + "found an empty store beside it. Give the --store-ports with which the cluster was first started or restored; "
        + "if members have lost their data, restore a backup")
  }

  /// A worker's certificate names its node, so under any other name the API would refuse all its requests.
  static func check(workerName name: String, with state: MachineState, in directory: String) throws {
    let (path, prefix): (String, String) = (
      "\(directory)/\(state.firstNode?.folder ?? "")/node.kubeconfig", "system:node:"
    )
    guard let pem = (try? Kubeconfig(path: path))?.certificatePEM,
      let user = (try? NIOSSLCertificate(bytes: pem, format: .pem))?.subjectCommonName, user.hasPrefix(prefix),
      case let joined = user.dropFirst(prefix.count), joined != name
    else { return }
    throw StartFailure(NodeName.refusal(ofRenaming: String(joined), to: name, in: directory))
  }

  /// Also makes the parts' folders. Saving the `MachineState` afterwards syncs their names.
  static func check(_ shape: ClusterShape) throws {
    try shape.checkRehearsalMayRunPods()
    for node in shape.nodes where !NodeName.isValid(node.name) {
      guard !shape.isWorker else {
        throw StartFailure(
          "this machine has joined as '\(node.name)', an invalid node name. \(MachineRemoved.hint)")
      }
      try NodeName.check(node.name, origin: "the name")
    }
    try checkFounders(of: shape)
    if shape.options.virtualIPSetting != nil, !shape.history.yieldsVirtualIP,
      let problem = VirtualAddress.problem(of: shape)
    {
      throw StartFailure(problem)
    }
    if !shape.members.isEmpty { mkdir(shape.directory + "/store", 0o755) }
    for node in shape.nodes { mkdir(node.directory, 0o755) }
    if shape.history.hidesVolumes, !shape.isWorker {
      try shape.redirectVolumes()
    } else if let place: VolumePlace = shape.options.flags.defaultLocalStoragePath.map(VolumePlace.init) {
      for node in shape.nodes { try place.link(node.directory + "/volumes", ofNode: node.name) }
    }
    // A single node keeps its images in `node/images`, where `--image-dir` in users' scripts points.
    if shape.state.firstNode?.folder == "node", access(shape.directory + "/images", F_OK) != 0 {
      mkdir(shape.directory + "/node/images", 0o755)
    }
    if !shape.isWorker { mkdir(shape.directory + "/manifests", 0o700) }
    if shape.isWorker, shape.nodes.count != 1 {
      throw UsageFailure("a machine that joined as a worker runs exactly one node")
    }
    try checkPorts(store: shape.members.map(\.clientPort), api: shape.apiPorts)
  }
}
