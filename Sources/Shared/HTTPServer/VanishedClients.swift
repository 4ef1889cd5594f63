import Glibc
import NIOCore
import NIOPosix

/// Ends the connections of clients that have lost power or network, and with them their shells and watches.
enum VanishedClients {
  private static let timeoutSeconds: Int = 240
  private static let intervalSeconds: Int = 30
  private static let probes: Int = 4

  /// Enables TCP keep-alive, which covers idle connections. Accepted connections inherit the listener's options.
  static func enableKeepAlive(_ bootstrap: ServerBootstrap) -> ServerBootstrap {
    bootstrap.serverChannelOption(.socketOption(.so_keepalive), value: 1)
      .serverChannelOption(
        .tcpOption(NIOBSDSocket.Option(rawValue: TCP_KEEPIDLE)), value: timeoutSeconds - probes * intervalSeconds
      )
      .serverChannelOption(.tcpOption(NIOBSDSocket.Option(rawValue: TCP_KEEPINTVL)), value: intervalSeconds)
      .serverChannelOption(.tcpOption(NIOBSDSocket.Option(rawValue: TCP_KEEPCNT)), value: probes)
  }

  /// With data in flight the kernel sends no keep-alives, and retransmits for a quarter of an hour. `TCP_USER_TIMEOUT`
  /// would shorten that, but would also end a live client that has paused reading.
  static func closeWhenSilent(_ channel: any Channel) {
    let interval: TimeAmount = .seconds(Int64(intervalSeconds))
    let check: RepeatedTask = channel.eventLoop.scheduleRepeatedTask(
      initialDelay: .seconds(Int64(timeoutSeconds)), delay: interval
    ) { _ in
      (channel as? any SocketOptionProvider)?.getTCPInfo().whenSuccess { info in
        let isUnanswered: Bool = info.tcpi_retransmits > 0 || info.tcpi_probes > 0
        if isUnanswered, info.tcpi_last_ack_recv / 1_000 >= timeoutSeconds { channel.close(promise: nil) }
      }
    }
    channel.closeFuture.whenComplete { _ in check.cancel() }
  }
}
