import ClusterPlan
import ClusterSettings
import Diagnostics
import Glibc
import HTTP1Client
import KubeAPI
import KubeClient
import Linux
import Logging
import NodeAgent
import PKI
import Primitives
import RequestHandlers

/// Makes a machine a member of a cluster, before `martlet up` starts its parts. Does nothing on one that is a member.
///
/// ```
/// a node           CA by its hash ─▶ certificates by the token (NodeJoin)
/// a control plane  CA by its hash ─▶ the cluster's keys by token and key ─▶ a learner in the store
/// ```
public struct MachineJoin: Sendable {
  /// How long a node waits for its certificate where its name may be taken. Controllers take 15 s to replace a leader.
  private static let approvalPatience = Duration.seconds(20)
  private static let slowSignerTimeout: Duration = .seconds(300)
  /// A worker that has joined before must start while the servers are down, too.
  private static let answerTimeout: Duration = .seconds(5)

  /// By this name a server refuses a build that is too old for the cluster's version.
  private static let userAgent: String = "martlet-join/\(KubernetesVersion.newest)"

  public let request: JoinRequest
  public let options: UpOptions
  /// The machine's address of a family; nil where it has none.
  private let address: @Sendable (_ isV6: Bool) -> IPAddress?

  public init(request: JoinRequest, options: UpOptions, address: @escaping @Sendable (Bool) -> IPAddress?) {
    self.request = request
    self.options = options
    self.address = address
  }

  private var directory: String { options.directory }

  public func run() async throws {
    var state = try MachineState(directory: directory)
    let authority: String?
    do { authority = try SecretFiles(directory: directory + "/pki").readOriginal("ca.crt") } catch {
      throw StartFailure(cause: error)
    }
    if let authority, CABundle(authority).certificates.isEmpty {
      throw StartFailure(
        "\(directory)/pki/ca.crt is damaged: copy it from a control-plane machine, or from a snapshot ('tar -xf')")
    }
    if let authority, let hash = request.authorityHash, !CABundle(authority).hasOrHad(hash: hash, directory: directory)
    {
      throw StartFailure(
        "\(directory) belongs to a different cluster than \(request.server): give another --data-dir, or take "
          + "this machine out of that cluster first, with 'martlet leave'. If that cluster is gone, "
          + HistoryAdvice(directory: directory).leaveAndJoin)
    }
    let hasJoined: Bool = state.hasJoined(directory: directory)
    let record: HistoryRecord = try HistoryPlan(directory: directory).record
    // On a machine that has stood down, a join command does what `martlet rejoin` does.
    let isReplaced: Bool =
      record.replacedBy != nil && (hasJoined || state.isJoining == true) && request.token != nil
      && request.certificateKey != nil
    if hasJoined, state.workerOf == nil, !isReplaced { return }
    if state.workerOf != nil, request.isControlPlane {
      throw StartFailure("this machine is already a worker: run 'martlet leave' before it joins the control plane")
    }
    if state.workerOf == nil { try request.checkSecrets() }
    let known = state.firstNode.flatMap { NodeName.isValid($0.name) || state.workerOf != nil ? $0.name : nil }
    let name = try options.nodeName ?? known ?? NodeName.ofThisMachine()
    if state.workerOf != nil, let first = state.firstNode, first.name != name {
      throw StartFailure(NodeName.refusal(ofRenaming: first.name, to: name, in: directory))
    }
    let folder = try state.nodeFolder(hasFolder: OwnFiles(in: directory).has) ?? (request.isControlPlane ? "node" : "")
    state.firstNode = MachineState.FirstNode(baseName: name, name: name, folder: folder)
    do {
      if let key = request.certificateKeyBytes {
        try await joinControlPlane(&state, name: name, key: key, isReplaced: isReplaced)
      } else {
        try await joinAsNode(&state, name: name, directory: folder.isEmpty ? directory : "\(directory)/\(folder)")
        // A service repeats its command for ever, and that server may have been replaced or moved since. A new one is
        // a candidate: the worker's `HistoryWatch` drops it again if it belongs to another history.
        if hasJoined, request.token == nil || record.formerServers.contains("\(request.server)") { return }
        state.workerOf = "\(request.server)"
        if !hasJoined { try HistoryRecord(joining: await claim(of: state)).save(directory: directory) }
        try ServerFile(directory: directory).add([request.server])
      }
    } catch let error where !(error is StartFailure || error is CancellationError) {
      throw StartFailure("cannot join the cluster", cause: error)
    }
    try state.save(directory: directory)
  }

  /// Joins the control plane with the keys that the machine has from an earlier history of the cluster.
  public func rejoin() async throws {
    let deadline: ContinuousClock.Instant = .now + MachineRejoin.timeout
    while true {
      do { return try await rejoinOnce() } catch let failure as StartFailure {
        // A refusal of a server that is in use would only be repeated.
        let answer: ServerAnswer? = await answer(to: try MachineState(directory: directory))
        guard .now < deadline, failure.cause != nil || answer?.isInUse != true else { throw failure }
      }
      try await Task.sleep(for: .seconds(1))
    }
  }

  private func rejoinOnce() async throws {
    var state: MachineState = try MachineState(directory: directory)
    let name: String = try options.nodeName ?? state.firstNode?.name ?? NodeName.ofThisMachine()
    do {
      try Preflight.checkPorts(store: Array(options.storePorts.prefix(1)), api: options.apiPorts)
      let pki: ClusterPKI = try ClusterPKI(directory: directory)
      let path: String = try pki.writeKubeconfig(
        "kubeconfig", user: "admin", credential: pki.ensureAdmin(), server: "\(request.server)")
      func connect() throws -> APIClient { try APIClient(Kubeconfig(path: path), userAgent: Self.userAgent) }
      try await learnNetwork(&state, by: connect())
      let secret: JoinSecret = JoinSecret(
        files: try ClusterKeys(dataDirectory: directory).files,
        storePort: await claim(of: state)?.storePort ?? options.storePorts.first)
      try await addMember(&state, name: name, secret, replacing: ["store"], administrator: connect)
    } catch let error where !(error is StartFailure || error is CancellationError) {
      throw StartFailure("cannot rejoin the cluster at \(request.server)", cause: error)
    }
    try state.save(directory: directory)
  }

  /// The claim of the server that this machine joins through, once the machine has the cluster's CA.
  private func claim(of state: MachineState) async -> HistoryClaim? { await answer(to: state)?.claim }

  private func answer(to state: MachineState) async -> ServerAnswer? {
    await HistoryProbe(directory: directory, state).ask(["\(request.server)"]).first
  }

  private func joinAsNode(_ state: inout MachineState, name: String, directory nodeDirectory: String) async throws {
    var join = NodeJoin(
      server: "\(request.server)", token: request.token, authorityHash: request.authorityHash, nodeName: name,
      directory: nodeDirectory, logger: Logger(label: "join", factory: LogLines.standardOutput.handler))
    join.patience = Self.approvalPatience
    join.servers = { ServerFile(directory: directory).servers }
    // A node that has its certificate needs no API server to start, and its token may have expired.
    if state.workerOf == nil, !Disk.exists(nodeDirectory + "/node.kubeconfig"), let token = request.token {
      guard let hash = request.authorityHash ?? NodeFiles.text(nodeDirectory + "/pki/ca.crt").flatMap(Self.hash) else {
        throw UsageFailure("--ca-cert-hash is needed ('martlet token create --print-join-command' prints it)")
      }
      let discovery = ClusterDiscovery(server: request.server)
      let client = try discovery.client(authority: await discovery.authority(hash: hash), token: token)
      let isPublished = try await learnNetwork(&state, by: client)
      // Martlet's controllers always sign the certificate for an unused name, so allow time for a slow machine.
      if isPublished, (try? await client.get(.nodes, name: name)) == nil { join.patience = Self.slowSignerTimeout }
      if isPublished { join.servingTimeout = join.patience }
      // Save the network before getting the certificate: once that exists, a repeated join skips this block.
      try MachineState.update(in: directory) { $0.network = state.network }
    }
    if let tokenID: String = request.token.map({ String($0.prefix(6)) }), tokenID != state.joinTokenID {
      let isRevoked: Bool? = await isRevoked(name, in: nodeDirectory)
      if isRevoked == true { try await join.replaceClientCertificate() }
      // Without an answer, the same command must be able to try again.
      if isRevoked != nil || state.joinTokenID == nil { state.joinTokenID = tokenID }
    }
    _ = try await join.run()
    let tokenID: String? = state.joinTokenID
    try MachineState.update(in: directory) { $0.joinTokenID = tokenID }
  }

  /// Whether the cluster has revoked the node's certificate; nil if the server of the join command doesn't say.
  private func isRevoked(_ name: String, in nodeDirectory: String) async -> Bool? {
    guard var kubeconfig = try? Kubeconfig(path: nodeDirectory + "/node.kubeconfig") else { return false }
    kubeconfig.servers = [request.server]
    do {
      let client: APIClient = try APIClient(kubeconfig, userAgent: Self.userAgent)
      return try await within(Self.answerTimeout) {
        _ = try await client.find(.nodes, name: name)
        return false
      }
    } catch { return error.isWorkerRemoval ? true : nil }
  }

  private static func hash(_ authority: String) -> String? { try? CertificateText.publicKeyHash(authority) }

  /// Refuses a network that this machine can't be part of.
  ///
  /// - Returns: whether the cluster publishes its network.
  @discardableResult
  private func learnNetwork(_ state: inout MachineState, by client: APIClient) async throws -> Bool {
    let published: ClusterNetwork?
    do { published = try await NetworkSetting().read(from: PublicSettings(client)) } catch let error as StatusError
      where error.code == 401
    {
      throw StartFailure(
        "\(request.server) doesn't know the token, or it has expired: 'martlet token create' makes one")
    }
    try await checkVersion(by: client)
    let server = IPAddress(request.server.host)
    // Skip the collision check on the API server's own machine, which has the cluster's own links and routes.
    let isLocal = server.map(Machine.addresses().contains) ?? false
    let network = try options.rangePlan(isWorker: !request.isControlPlane).join(published) {
      guard !isLocal, options.nodeCount > 0 else { return [] }
      return options.networks(foreignTo: $0) + (server.map { [UsedNetwork(.apiServer, CIDR(host: $0))] } ?? [])
    }
    try options.checkAddresses(for: network)
    if address(network.isV6) == nil, !isLocal, address(!network.isV6) != nil {
      throw StartFailure(
        "cannot join: the cluster's primary family is IPv\(network.isV6 ? 6 : 4), and this machine has no such address "
          + "with a route to it; see --node-ip")
    }
    if published == nil {
      say("the cluster publishes no ranges; assuming {ranges}", metadata: ["ranges": "\(network.ranges.flagValue)"])
    }
    state.network = network
    return published != nil
  }

  /// The API server would refuse to start only after the store has got a new member.
  private func checkVersion(by client: APIClient) async throws {
    guard
      let wanted = options.value(of: "--emulated-version", for: "apiserver").flatMap(KubernetesVersion.init(nearest:)),
      let served = try await client.get("/version")["gitVersion"].string.flatMap(KubernetesVersion.init(nearest:)),
      served != wanted
    else { return }
    throw StartFailure("the cluster serves Kubernetes \(served): join without --emulated-version=\(wanted)")
  }

  private func joinControlPlane(_ state: inout MachineState, name: String, key: [UInt8], isReplaced: Bool) async throws
  {
    guard let token = request.token, let hash = request.authorityHash else {
      throw UsageFailure("--control-plane needs --token and --ca-cert-hash: 'martlet token create' prints them")
    }
    // Check the local ports first: once the store's members have changed, no local problem may fail the join.
    try Preflight.checkPorts(store: Array(options.storePorts.prefix(1)), api: options.apiPorts)
    let discovery = ClusterDiscovery(server: request.server)
    let authority = try await discovery.authority(hash: hash)
    let client = try discovery.client(authority: authority, token: token)
    let secret = try await fetchSecret(by: client, token, key)
    try await learnNetwork(&state, by: client)
    let adminToken: String? = try ClusterKeys(files: secret.files).adminToken
    try await addMember(
      &state, name: name, secret, replacing: isReplaced ? ["store", "pki"] : [],
      administrator: adminToken.map { token in { try discovery.client(authority: authority, token: token) } })
  }

  /// - Parameter replacing: the files of a replaced cluster, which are moved aside once all checks have passed.
  private func addMember(
    _ state: inout MachineState, name: String, _ secret: JoinSecret, replacing: [String],
    administrator connect: (() throws -> APIClient)?
  ) async throws {
    guard let address = address(state.network?.isV6 == true), !address.isLoopback else {
      throw StartFailure("this machine has no network address that the other control-plane machines could reach")
    }
    if let host = IPAddress(request.server.host), host.isV6 != address.isV6 {
      throw StartFailure("--join must name an address of the cluster's primary family, on which the store listens")
    }
    guard (secret.storePort == nil) == (options.foreignStore != nil) else {
      throw StartFailure("--store-endpoints must be set on all control-plane machines or on none")
    }
    let keys = try ClusterKeys(files: secret.files)
    let administrator: APIClient? = try connect?()
    try await ElectionFlags.checkJoin(with: options, by: administrator)
    if let connect {
      try await checkName(name, isRejoining: replacing == ["store"], by: try connect())
      try checkEncryption(keys, against: await EncryptionReport(connect))
    }
    for port in secret.storePort.map({ [$0, $0 + 1] }) ?? []
    where await !HTTPProbe.isListening(host: request.server.host, port: port) {
      throw StartFailure(
        "the store's port \(port) at \(request.server.host) doesn't answer: if a firewall blocks it, 'martlet doctor' "
          + "on that machine prints the commands that open it")
    }
    let peerURL = options.storePorts.first.map { "https://\(address.urlHost):\($0 + 1)" }
    if !replacing.isEmpty { try await leaveReplacedCluster(&state, movingAside: replacing) }
    // Leaders on this machine must be able to take over soon. If this fails, the other machine's supervisor does it.
    if let administrator {
      for lease in SupervisedLease.names { await LeaderWatchdog.shorten(lease, by: administrator) }
    }
    var plan = JoinPlan(state, name: name, peerURL: peerURL, host: request.server.host)
    plan.isRejoining = !replacing.isEmpty
    state = try await follow(plan, keys: keys, address: address, storePort: secret.storePort)
    let record: HistoryRecord = HistoryRecord(joining: await claim(of: state))
    try ServerFile(directory: directory).replace(by: ["\(request.server)"])
    // A crash between these two repeats the join, which is harmless while the new member has never run.
    try state.save(directory: directory)
    try record.save(directory: directory)
    say("joined the control plane of {server} as {node}", metadata: ["server": "\(request.server)", "node": "\(name)"])
  }

  private func leaveReplacedCluster(_ state: inout MachineState, movingAside names: [String]) async throws {
    let (former, record): (MachineState, HistoryRecord) = try (
      MachineState(directory: directory), HistoryPlan(directory: directory).record
    )
    // An old join command may name a machine that still serves the replaced cluster, or a rehearsal.
    if record.rejoins == nil, former.isJoining != true, let refusal = record.refusal(in: directory),
      await claim(of: state)?.replaces(record.claim) != true
    {
      throw refusal
    }
    // The mark of a member that has stood down by itself moves with its store.
    try record.save(directory: directory)
    // With `isJoining`, a machine that loses power now doesn't found a store.
    (state.store, state.isJoining) = (nil, true)
    try state.save(directory: directory)
    try OwnFiles(in: directory).moveAside(names, formerState: former)
  }

  /// - Returns: the state of the machine as a member, which the caller saves.
  private func follow(
    _ plan: JoinPlan, keys: ClusterKeys, address: IPAddress, storePort: Int?
  ) async throws -> MachineState {
    var plan = plan
    while true {
      switch plan.step {
      case .save(let state): try state.save(directory: directory)
      case .writeKeys:
        try keys.write(dataDirectory: directory)
        // The join command may predate the last key rotation, so the API server must take the current keys from the
        // store.
        try SecretsKeyFile(dataDirectory: directory).markAsCopy()
      case .listMembers, .change:
        try StoreCredentials(directory: directory).ensure(address: address)
        let endpoints = storePort.map { ["\(Kubeconfig.Server(host: request.server.host, port: $0))"] } ?? []
        let store: StoreMembership = try StoreMembership(endpoints: endpoints, directory: directory)
        try await store.converge(to: "add this machine", from: directory) {
          plan.advance()
          try plan.received($0)
          return if case .change(let change) = plan.step { change } else { nil }
        }
        continue
      case .finish(let state): return state
      }
      plan.advance()
    }
  }

  private func fetchSecret(by client: APIClient, _ token: String, _ key: [UInt8]) async throws -> JoinSecret {
    let secret: Value
    do {
      secret = try await client.get(
        .secrets, namespace: BootstrapToken.namespace, name: BootstrapToken.prefix + token.prefix(6))
    } catch let error as StatusError where [401, 403].contains(error.code) {
      throw StartFailure(
        (error.code == 401 ? "\(request.server) doesn't know the token, or it has expired" : "the token is for workers")
          + ": create another with 'martlet token create --control-plane --print-join-command'")
    }
    guard let opened = secret["data"][JoinSecret.field].string.flatMap({ JoinSecret.open($0, key: key) }) else {
      throw StartFailure(
        "--certificate-key doesn't decrypt the cluster's keys: it must be the one printed with this token")
    }
    return opened
  }

  /// Refuses outdated encryption keys where the store has no newer ones, since an earlier release runs the cluster.
  private func checkEncryption(_ keys: ClusterKeys, against server: EncryptionReport) throws {
    let own = keys.files["encryption-config.yaml"].map { SecretsKeyFile.hash(of: Array($0.utf8)) }
    guard !server.isSharing, !server.hash.isEmpty, server.hash != own,
      !options.overrides("--encryption-provider-config", of: "apiserver")
    else { return }
    throw StartFailure(
      "\(request.server) encrypts Secrets with keys that this join command lacks: create a new join command, or, "
        + "if that server has --encryption-provider-config, give this machine the same file with --extra-config")
  }

  /// Refuses the name of a live node. The Node's status isn't enough to decide that: after a restore every node looks
  /// ready for a while.
  private func checkName(_ name: String, isRejoining: Bool, by client: APIClient) async throws {
    guard options.nodeCount > 0 else { return }
    let status: Value
    do { status = try await client.get(.nodes, name: name)["status"] } catch let error as StatusError
      where error.code == 404
    {
      return
    }
    guard let host = status["addresses"].elements.first(where: { $0["type"] == "InternalIP" })?["address"].string,
      let port = status["daemonEndpoints"]["kubeletEndpoint"]["Port"].int,
      await HTTPProbe.isListening(host: host, port: Int(port))
    else { return }
    let taken: String = "the name \(name) is taken by the node at \(host)"
    guard isRejoining else { throw StartFailure(taken + ": give this machine another --node-name") }
    let advice: HistoryAdvice = HistoryAdvice(directory: directory)
    throw StartFailure(
      "\(taken), and this machine's volumes are bound to it. Restart that machine with another --node-name, and run "
        + "\(advice.command("rejoin")) again. Or run \(advice.command("up --node-name \(name)-old")) with this "
        + "machine's other flags, which leaves those volumes unused")
  }
}
