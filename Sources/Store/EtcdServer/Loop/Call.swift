import HTTP2

/// A client's gRPC call: where its response goes.
struct Call {
  let connection: GRPCServerConnection
  let stream: StreamID
  let method: EtcdMethod

  init(_ connection: GRPCServerConnection, _ stream: StreamID, _ method: EtcdMethod) {
    self.connection = connection
    self.stream = stream
    self.method = method
  }

  /// - Parameter methodNumber: the method's place in `EtcdMethod.router`.
  @inline(__always)
  init?(_ connection: GRPCServerConnection, _ stream: StreamID, methodNumber: Int) {
    guard let method = EtcdMethod(rawValue: methodNumber) else { return nil }
    self.init(connection, stream, method)
  }

  var key: StreamKey { StreamKey(connection: ObjectIdentifier(connection), stream: stream) }
  /// Whether the call can still be answered.
  var isOpen: Bool { connection.isOpen(stream) }
  /// Bytes of responses that wait for the client to read.
  var queuedBytes: Int { connection.queuedBytes(on: stream) }
}

/// Identifies a call among those of an event loop.
struct StreamKey: Hashable {
  var connection: ObjectIdentifier
  var stream: StreamID
}
