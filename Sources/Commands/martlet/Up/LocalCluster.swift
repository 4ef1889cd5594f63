import Glibc
import KubeAPI
import KubeClient
import Logging
import NodeAgent

/// The processes of one machine: started in order, watched, stopped in reverse. Pods and the lasting parts stay; ending
/// them is ``Teardown``'s job.
final class LocalCluster {
  /// Why the parts were stopped.
  enum Outcome {
    case signalled
    case addressChanged
    /// The store has removed this machine's member.
    case removed
  }

  let shape: ClusterShape
  /// Newer than the shape's, as the store's members change.
  var state: MachineState
  var processes: [ManagedProcess] = []
  /// The network namespaces of the nodes that have one, by name.
  var namespaces: [String: NetworkNamespace] = [:]
  /// The connection to this machine's member of the store, kept for as long as it answers.
  var ownMember: StoreMembership?
  let runDirectory: RunDirectory
  let signals: StopSignals
  /// Keeps the supervisor's own API client up to date.
  private var follower: Task<Void, Never>?

  /// How long a part may take to become ready before the start is given up.
  private static let startTimeout = Duration.seconds(60)
  /// After this long, a start that waits for other machines says so.
  private static let quietWait = Duration.seconds(10)

  init(_ shape: ClusterShape, signals: StopSignals) {
    self.shape = shape
    self.signals = signals
    state = shape.state
    runDirectory = RunDirectory(shape.directory)
  }

  func run() async throws -> Outcome {
    let began = ContinuousClock.now
    defer { stop() }
    let api = try await start()
    await greet(after: .now - began)
    Readiness.notify("READY=1")
    let outcome = await supervise(api)
    say("stopping")
    return outcome
  }

  // MARK: Starting

  /// - Returns: a client with the machine's own rights.
  private func start() async throws -> APIClient {
    let began = Timestamp.now
    let nodes = shape.nodes.map {
      RunDirectory.Node(name: $0.name, directory: $0.directory, slot: $0.slot, flags: shape.options.extra["node"] ?? [])
    }
    let gone = runDirectory.nodes.filter { old in !nodes.contains { $0.name == old.name && $0.slot == old.slot } }
    try Teardown(directory: shape.directory).end(gone)
    try runDirectory.prepare(nodes: nodes)
    try await makeNetwork()
    try await startStore()
    try await startControlPlane()
    try importImages()
    let api: APIClient
    do { api = try client(shape.isWorker ? shape.nodes.first.map(shape.kubeconfig(of:)) : shape.kubeconfig) } catch {
      throw StartFailure("\(error)")
    }
    if !shape.isWorker {
      if let arguments = shape.options.snapshots.arguments(dataDirectory: shape.directory, endpoints: shape.endpoints) {
        try launch("snapshots", arguments)
      }
      await APIServerSurvey(api: api, shape: shape).note()
      try await waitForLeaders(api, since: began)
    }
    try await startNodes(api, since: began)
    return api
  }

  private func startControlPlane() async throws {
    for (index, port) in shape.apiPorts.enumerated() {
      // The first one's directory is the cluster's: there it makes the certificates, which the others use too.
      let directory = shape.apiServerDirectory(index)
      if index > 0 {
        mkdir(directory, 0o700)
        guard symlink("../pki", directory + "/pki") == 0 || errno == EEXIST else {
          throw StartFailure("cannot create \(directory)/pki: \(errorText(errno))")
        }
      }
      try launch(numbered("apiserver", index), shape.apiServerArguments(index))
      try await wait("API server", "https://\(shape.address):\(port)") {
        // Read anew each time: the file may be an earlier run's, which had another authority.
        let client = try? self.client(shape.kubeconfig(index), ports: [port])
        return await (try? client?.text("/readyz"))?.status == 200
      }
    }
    if !shape.isWorker, !shape.sharesStore, shape.options.foreignStore == nil,
      let api = try? client(shape.kubeconfig, ports: shape.apiPorts)
    {
      await LeaderLeases.releaseThoseOfTheDead(api)
    }
    for index in shape.apiPorts.indices {
      try launch(numbered("scheduler", index), shape.schedulerArguments(index))
      try launch(numbered("controllers", index), shape.controllerArguments(index))
    }
  }

  private func waitForLeaders(_ api: APIClient, since began: Timestamp) async throws {
    // Other machines' may lead, by other clocks.
    if shape.sharesStore { return }
    try await wait("scheduler and controllers", "leading") {
      for name in LeaderLeases.names
      where await !Self.isRenewed(name, in: "kube-system", since: began, api) { return false }
      return true
    }
  }

  /// Whether somebody holds a lease now: an earlier run's holder may stand there still.
  static func isRenewed(_ name: String, in namespace: String, since began: Timestamp, _ api: APIClient) async -> Bool {
    guard let lease = try? await api.get(.leases, namespace: namespace, name: name),
      let renewed = lease["spec"]["renewTime"].timestamp
    else { return false }
    return !lease["spec"]["holderIdentity"].isEmpty && renewed >= began
  }

  private func client(_ path: String?, ports: [Int]? = nil) throws -> APIClient {
    var kubeconfig = try Kubeconfig(path: path ?? "")
    let local = (ports ?? shape.apiPorts).map { Kubeconfig.Server(host: "127.0.0.1", port: $0) }
    let servers = local.isEmpty ? shape.serverFile.servers : local
    if !servers.isEmpty { kubeconfig.servers = servers }
    let client = try APIClient(kubeconfig, userAgent: "martlet-up")
    if ports == nil, let path {
      // A node's certificate is renewed, and a node alone depends on the other machines' API servers.
      let (file, known) = (shape.serverFile, kubeconfig)
      let log = Logger(label: "up") { _ in SwiftLogNoOpLogHandler() }
      follower = Task { await file.follow(client, kubeconfig: path, known: known, first: local, log: log) }
    }
    return client
  }

  private func numbered(_ name: String, _ index: Int) -> String {
    shape.apiPorts.count == 1 ? name : "\(name)-\(index + 1)"
  }

  private func importImages() throws {
    guard !shape.nodes.isEmpty else { return }
    let packaged = PackagedImages.missing(in: ImageStore(root: shape.imageDirectory))
    for image in packaged + shape.options.images {
      let importer = ManagedProcess(
        name: "image",
        arguments: ["image", "import", image, "--image-dir", shape.imageDirectory]
          + LogFormat.current.flags(forPart: "image"),
        logPath: shape.logPath("image"))
      try importer.start()
      importer.waitForEnd()
      if importer.end == .code(0) { continue }
      let problem = "image \(image) could not be imported: \(importer.logTail())"
      // A machine must start on a full disk, too.
      guard !shape.options.images.contains(image) else { throw StartFailure(problem) }
      say("{error}", metadata: ["msg": "cannot import an image", "error": "\(problem)"])
    }
  }

  @discardableResult
  func launch(
    _ name: String, _ arguments: [String], in network: ManagedProcess.Network = .machine,
    notifying socket: NotifySocket? = nil
  ) throws -> ManagedProcess {
    let flags = LogFormat.current.flags(forPart: arguments[0]) + (shape.options.extra[arguments[0]] ?? [])
    let process = ManagedProcess(
      name: name, arguments: arguments + flags, logPath: shape.logPath(name),
      runDirectory: runDirectory)
    process.network = network
    try process.start(notifying: socket)
    processes.append(process)
    return process
  }

  /// Waits for `isReady`, showing how long it takes; fails with a part's last words if one dies.
  ///
  /// - Parameter cause: why it takes long, where that is this machine's fault.
  func wait(
    _ what: String, _ detail: String, cause: () async -> String? = { nil }, _ isReady: () async -> Bool
  ) async throws {
    let began = ContinuousClock.now
    // After a power loss the other machines may take any time to come back.
    let needsOthers = shape.sharesStore || shape.isWorker
    var hasTold = false
    while await !isReady() {
      if signals.isRaised { throw CancellationError() }
      for process in processes {
        process.poll()
        guard let end = process.end else { continue }
        if try retireIfRemoved(process) { continue }
        throw StartFailure(
          """
          \(process.name) exited with \(end) while starting. Its last lines (\(process.logPath)): \(process.logTail())
          """)
      }
      if needsOthers, !hasTold, .now - began > Self.quietWait {
        hasTold = true
        let others = "a majority of control-plane machines must be up; logs are in \(shape.directory)/logs"
        say("still waiting for {part}: {cause}", metadata: ["part": "\(what)", "cause": "\(await cause() ?? others)"])
      }
      guard needsOthers || .now - began < Self.startTimeout else {
        throw StartFailure(
          "\(what) was not ready after \(Self.startTimeout.components.seconds) s; "
            + (await cause() ?? "see the logs in \(shape.directory)/logs"))
      }
      try? await Task.sleep(for: .milliseconds(hasTold ? 500 : 50))
    }
    let taken = (ContinuousClock.now - began) / .seconds(1)
    let width = LogFormat.current == .text ? 28 : 0
    say(
      "{part} {detail} ready after {seconds} s",
      metadata: [
        "msg": "a part is ready", "part": "\(what.padded(to: width))", "detail": "\(detail.padded(to: width))",
        "seconds": "\(rounded(taken))",
      ])
  }

  // MARK: Stopping

  /// Stops each part before those that it needs.
  private func stop() {
    follower?.cancel()
    if MachineShutdown.isUnderway {
      // The agents stop their pods, which may need services and the API until the end.
      let agents = processes.filter { $0.part == "node" }
      RunDirectory.end(agents.compactMap(\.record), patience: MachineShutdown.agentTimeout)
    }
    for parts in [["node", "proxy", "snapshot"], ["controllers", "scheduler"], ["apiserver"], ["store"]] {
      let group = processes.filter { parts.contains($0.part) }
      RunDirectory.end(group.compactMap(\.record), patience: Teardown.patience)
      for process in group { process.waitForEnd() }
    }
  }
}

extension String {
  func padded(to width: Int) -> String {
    count >= width ? self : self + String(repeating: " ", count: width - count)
  }
}
