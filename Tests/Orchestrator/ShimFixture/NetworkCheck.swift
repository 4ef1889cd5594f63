import Containers
import Glibc
import Images
import Linux
import Logging
import NIOPosix
import Primitives

/// Runs two pods on a bridge and says what works. Its caller gives it a network namespace of its own.
enum NetworkCheck {
  /// - Parameter directory: holds an image store `images` with busybox.
  static func run(directory: String) async -> Int32 {
    do {
      for line in try await check(directory) { print(line) }
      return 0
    } catch {
      print("failed: \(error)")
      return 1
    }
  }

  private static func check(_ directory: String) async throws -> [String] {
    var settings = CrunRuntime.Settings(
      root: directory + "/runtime", images: ImageStore(root: directory + "/images"),
      shimCommand: [NodeFiles.ownExecutable])
    settings.podCIDR = CIDR(v4Network: "10.99.0.0/29")
    settings.bridge = "mtcheck0"
    settings.cgroupParent = "/martlet-test-network-\(getpid())"
    var runtime = try CrunRuntime(
      settings, group: MultiThreadedEventLoopGroup.singleton, logger: Logger(label: "check"))
    guard let image = try await runtime.imageStatus("busybox") else { return ["no image"] }

    func pod(_ name: String, _ script: String) async throws -> SandboxStatus {
      var configuration = SandboxConfiguration(name: name, namespace: "default", uid: name)
      configuration.hostname = name
      let id = try await runtime.runPodSandbox(configuration)
      var container = ContainerConfiguration(name: "c", image: image, imageReference: "busybox")
      container.command = ["sh", "-c", script]
      container.logPath = "\(directory)/\(name).log"
      try await runtime.startContainer(try await runtime.createContainer(in: id, container))
      return runtime.pods(uid: name)[0]
    }

    var lines: [String] = []
    let server = try await pod("server", "while :; do echo hello | nc -l -p 80; done")
    let address = server.address ?? ""
    lines.append("server \(address)")
    let client = try await pod(
      "client", "until nc \(address) 80 </dev/null; do sleep 0.1; done; cat /etc/hosts; exit 7")
    lines.append("client \(client.address ?? "")")
    for _ in 0..<3_000 {
      if case .exited(let exit) = runtime.pods(uid: "client")[0].containers[0].state {
        lines.append("pod to pod: exit \(exit.code)")
        break
      }
      try await Task.sleep(for: .milliseconds(20))
    }
    lines.append("node to pod: \(connects(to: address, port: 80))")

    for pod in runtime.pods() { try await runtime.removePodSandbox(pod.id) }
    // Addresses are not given again at once.
    let third = try await pod("third", "exit 0")
    lines.append("third \(third.address ?? "")")
    try await runtime.removePodSandbox(third.id)

    // The agent comes back twice; the second time the node has got another block meanwhile.
    let old = try await pod("old", "sleep 1000")
    lines.append("old \(old.address ?? "")")
    for block in ["10.99.0.0/29", "10.98.0.0/29"] {
      await runtime.shutDown()
      settings.podCIDR = CIDR(v4Network: block)
      runtime = try CrunRuntime(
        settings, group: MultiThreadedEventLoopGroup.singleton, logger: Logger(label: "check"))
      try await runtime.recover()
      lines.append("old goes on with \(block): \(runtime.pods(uid: "old")[0].isReady)")
    }
    lines.append("new \(try await pod("new", "sleep 1000").address ?? "")")
    lines.append("the bridge leads to \(destinations(of: settings.bridge))")
    for pod in runtime.pods() { try await runtime.removePodSandbox(pod.id) }
    runtime.removeSharedParts()
    lines.append("links left: \(links())")
    await runtime.shutDown()
    return lines
  }

  private static func connects(to address: String, port: UInt16) -> Bool {
    let socket = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    defer { close(socket) }
    var target = sockaddr_in()
    target.sin_family = sa_family_t(AF_INET)
    target.sin_port = port.bigEndian
    inet_pton(AF_INET, address, &target.sin_addr)
    for _ in 0..<1_000 {
      let outcome = withUnsafePointer(to: &target) {
        $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
          connect(socket, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
        }
      }
      if outcome == 0 { return true }
      // The server listens anew between two connections.
      usleep(20_000)
    }
    return false
  }

  /// The networks to which a link is the way.
  private static func destinations(of link: String) -> [String] {
    (NodeFiles.text("/proc/net/route") ?? "").split(separator: "\n").compactMap { line in
      let words = line.split(separator: "\t")
      guard words.count > 1, words[0] == link, let number = UInt32(words[1], radix: 16) else { return nil }
      return IPAddress(v4Number: UInt32(bigEndian: number)).description
    }
  }

  /// The names of the network namespace's links.
  private static func links() -> [String] {
    var names: [String] = []
    guard let list = if_nameindex() else { return names }
    defer { if_freenameindex(list) }
    var next = list
    while let name = next.pointee.if_name {
      names.append(String(cString: name))
      next += 1
    }
    return names.filter { $0.hasPrefix("mt") }
  }
}
