import Foundation
import NIOCore
import NIOPosix
import TestKit
import Testing

@testable import TransportSecurity

/// Who counts as an administrator at the other end of a connection.
@Suite struct LocalTrustTests {
  @Test("The kernel names an open socket's owner; a closed socket and a listener in its place have none")
  func sockets() async throws {
    let group = MultiThreadedEventLoopGroup.singleton
    // Without reading, the accepted side stays open when the client closes.
    let server = try await ServerBootstrap(group: group).serverChannelOption(.autoRead, value: false)
      .bind(host: "127.0.0.1", port: 0).get()
    let address = try #require(server.localAddress)
    let client = try await ClientBootstrap(group: group).connect(to: address).get()
    let caller = try #require(client.localAddress)

    let owner = try #require(try TCPSocketOwner.find(caller, peer: address))
    #expect(owner.user == geteuid())
    #expect(try LocalTrust(users: []).isTrusted(owner))
    #expect(try LocalTrust(users: []).isTrusted(listenerAt: address))
    // What a caller from another namespace looks like if its port is that of a trusted listener here.
    #expect(try TCPSocketOwner.find(address, peer: SocketAddress(ipAddress: "127.0.0.1", port: 1)) == nil)
    try await client.close()
    #expect(waitUntil(seconds: 15) { (try? TCPSocketOwner.find(caller, peer: address)) == nil })
    try await server.close()
  }

  @Test("Trust takes the user, a cgroup outside of pods, and a process of the host that is no relay")
  func decisions() throws {
    let folder = TestFolder()
    defer { withExtendedLifetime(folder) {} }
    let files = FileManager.default
    func addProcess(_ name: String, root: String = "/", _ command: String, socket: Int) throws {
      let path = "\(folder.path)/proc/\(name)"
      try files.createDirectory(atPath: path + "/fd", withIntermediateDirectories: true)
      try files.createSymbolicLink(atPath: path + "/root", withDestinationPath: root)
      try files.createSymbolicLink(atPath: path + "/fd/3", withDestinationPath: "socket:[\(socket)]")
      try command.replacing(" ", with: "\0").write(toFile: path + "/cmdline", atomically: false, encoding: .utf8)
    }
    try addProcess("self", "martlet store", socket: 1)
    try addProcess("10", "etcdctl get a", socket: 100)
    try addProcess("11", root: folder.path, "etcdctl get a", socket: 110)
    try addProcess("12", "martlet node --node-name a", socket: 120)
    try addProcess("13", "martlet apiserver", socket: 130)
    func addCgroup(_ path: String) throws -> UInt64 {
      try files.createDirectory(atPath: folder.path + path, withIntermediateDirectories: true)
      return try #require(files.attributesOfItem(atPath: folder.path + path)[.systemFileNumber] as? UInt64)
    }
    let (pod, session) = (try addCgroup("/cgroup/martlet/pod1/c"), try addCgroup("/cgroup/user.slice"))

    func isTrusted(user: uid_t, socket: UInt32, cgroup: UInt64? = session, store: uid_t = 0) throws -> Bool {
      let machine = LocalTrust.Machine(
        processes: folder.path + "/proc", cgroupMounts: [folder.path + "/cgroup"], user: store)
      return try LocalTrust(users: [1_000], machine: machine)
        .isTrusted(TCPSocketOwner(user: user, inode: socket, cgroup: cgroup))
    }
    #expect(try isTrusted(user: 0, socket: 100))
    #expect(try isTrusted(user: 0, socket: 130, cgroup: nil))
    #expect(try isTrusted(user: 1_000, socket: 100))
    #expect(try !isTrusted(user: 65_534, socket: 100))
    #expect(try !isTrusted(user: 0, socket: 100, cgroup: pod))
    // In a container, in a relay, and in no process; 10 is only the beginning of another socket's number.
    for socket: UInt32 in [110, 120, 10] {
      #expect(try !isTrusted(user: 0, socket: socket) && !isTrusted(user: 1_000, socket: socket), "\(socket)")
    }
    // A store without root can't look into root's processes.
    #expect(try isTrusted(user: 0, socket: 10, store: 500) && isTrusted(user: 500, socket: 10, store: 500))
    #expect(try !isTrusted(user: 501, socket: 100, store: 500))
    #expect(try !isTrusted(user: 0, socket: 10, cgroup: pod, store: 500))
  }
}
