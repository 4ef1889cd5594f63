import EtcdTransport
import EtcdWire
import Primitives

/// A client for etcd 3.4 and later, and for compatible stores.
///
///     let etcd = try Etcd(endpoints: ["http://10.0.0.1:2379", "http://10.0.0.2:2379"])
///     try await etcd.put("greeting", "hello")
///     print(try await etcd.get("greeting")?.valueString ?? "nothing")
///
/// The first request connects. Copies share one connection, which closes when the last copy is released. All methods
/// are safe to call concurrently.
///
/// ## Failures
///
/// The client uses one endpoint at a time. It fails over when that member is unreachable, unresponsive, partitioned or
/// unable to serve. Reads are retried until ``requestTimeout``. A write is retried only if it certainly had no effect;
/// otherwise it throws ``EtcdClientError/Code/outcomeUnknown``.
///
/// Cancelling a task fails its calls immediately with ``EtcdClientError/Code/cancelled``.
public struct Etcd: Sendable {
  /// The timeout for one request, including retries on other endpoints.
  ///
  /// Each copy of a client has its own timeout:
  ///
  ///     var slow = etcd
  ///     slow.requestTimeout = .seconds(60)
  public var requestTimeout: Duration

  private let connection: SharedConnection

  /// Creates a client without connecting.
  ///
  /// - Throws: ``EtcdClientError/Code/invalidConfiguration`` if the endpoints, TLS settings or credentials are
  ///   malformed or incomplete.
  public init(_ configuration: Configuration) throws(EtcdClientError) {
    requestTimeout = configuration.requestTimeout
    connection = SharedConnection(try configuration.makeStoreClient())
  }

  /// Creates a client with default settings, without connecting.
  ///
  /// - Parameter endpoints: Client URLs; see ``Configuration/endpoints``.
  /// - Throws: ``EtcdClientError/Code/invalidConfiguration`` if the list is empty or an endpoint is malformed.
  public init(endpoints: [String]) throws(EtcdClientError) {
    try self.init(Configuration(endpoints: endpoints))
  }

  /// Closes the connection that all copies share. Calls in flight fail, and the next request reconnects.
  public func close() { store.close() }

  var store: StoreClient { connection.store }

  /// Closes the connection when the last copy of its client is released.
  private final class SharedConnection: Sendable {
    let store: StoreClient
    init(_ store: StoreClient) { self.store = store }
    deinit { store.close() }
  }

  // MARK: Calls

  /// Makes a call and reads its answer.
  ///
  /// - Parameters:
  ///   - isSafe: whether the call may be retried after its outcome became unknown.
  ///   - timeout: nil to use ``requestTimeout``.
  func call<Message: WireMessage, Answer>(
    _ method: String, _ request: [UInt8], isSafe: Bool, timeout: Duration? = nil, _ read: (Message) -> Answer
  ) async throws(EtcdClientError) -> Answer {
    do throws(StoreError) {
      let bytes = try await store.call(
        "/etcdserverpb.\(method)", request, isSafe: isSafe, timeout: timeout ?? requestTimeout)
      return try StoreMessages.decode(bytes) { (message: Message) throws(StoreError) in read(message) }
    } catch {
      throw EtcdClientError(error)
    }
  }
}
