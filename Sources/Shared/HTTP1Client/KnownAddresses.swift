import NIOCore
import NIOPosix

extension ClientBootstrap {
  /// Connects to these addresses instead of looking the host up; an empty list changes nothing.
  ///
  /// The first address gets 250 ms before the next is tried beside it, families alternate, and the first connection
  /// wins (RFC 8305). The channel initializer runs for every attempt.
  public func trying(_ addresses: [SocketAddress], on loop: any EventLoop) -> ClientBootstrap {
    addresses.isEmpty ? self : resolver(KnownAddresses(addresses: addresses, loop: loop))
  }
}

/// NIO starts with the result of the AAAA query, so that returns the first address's family, whichever it is.
private struct KnownAddresses: Resolver, Sendable {
  let addresses: [SocketAddress]
  let loop: any EventLoop

  func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
    loop.makeSucceededFuture(addresses.filter { $0.protocol == addresses[0].protocol })
  }

  func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
    loop.makeSucceededFuture(addresses.filter { $0.protocol != addresses[0].protocol })
  }

  func cancelQueries() {}
}
