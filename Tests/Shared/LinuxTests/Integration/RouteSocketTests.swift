import Foundation
import Primitives
import TestKit
import Testing

@testable import Linux

@Suite(.needs("root")) struct RouteSocketTests {
  @Test(arguments: [("10.7.0.1/24", "10.8.0.0/16", "route"), ("fd07::1/64", "fd08::/48", "ipv6_route")])
  func routesOfBothFamilies(own: String, far: String, table: String) async throws {
    let (own, far) = (try #require(CIDR(own)), try #require(CIDR(far)))
    let listed = far.isV6 ? "fd080000000000000000000000000000 30" : "0000080A"
    let tables = try await inNewNetwork {
      var socket = try RouteSocket()
      try socket.createBridge("test0")
      let index = RouteSocket.index(of: "test0") ?? 0
      try socket.setUp(index)
      try socket.addAddress(own.address, prefixLength: own.prefixLength, to: index)
      try socket.addRoute(to: far, via: own[2])
      let added = Disk.readLine("/proc/thread-self/net/\(table)")
      try socket.deleteRoute(to: far)
      return [added, Disk.readLine("/proc/thread-self/net/\(table)")]
    }
    #expect(tables.map { $0?.contains(listed) } == [true, false])
  }

  /// The namespace belongs to one thread, and ends with it.
  private func inNewNetwork(_ body: @escaping @Sendable () throws -> [String?]) async throws -> [String?] {
    try await withCheckedThrowingContinuation { continuation in
      Thread.detachNewThread {
        let unshare = unsafeBitCast(dlsym(nil, "unshare"), to: (@convention(c) (Int32) -> Int32).self)
        let newNetwork: Int32 = 0x4000_0000
        continuation.resume(with: unshare(newNetwork) == 0 ? Result { try body() } : .failure(SystemError("unshare")))
      }
    }
  }
}
