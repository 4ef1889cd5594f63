import EtcdTransport
import EtcdWire
import HTTP2
import Primitives

/// An error from the client or the server.
///
///     do {
///       try await etcd.put("job", "done", lease: lease)
///     } catch let error where error.code == .leaseNotFound {
///       // The lease ran out.
///     }
public struct EtcdClientError: Error, Sendable, CustomStringConvertible {
  /// The kind of error.
  public var code: Code
  /// The error text, such as the server's `etcdserver: requested lease not found`.
  public var message: String
  /// The gRPC status code, if the server returned one.
  public var grpcStatus: Int?
  /// The oldest readable revision, if the code is ``Code/compacted`` and the server reported it.
  public var compactRevision: Int64?
  /// The underlying error, if there is one. Its type may change between releases: decide by ``code``.
  public var cause: (any Error)?

  init(_ code: Code, _ message: String, cause: (any Error)? = nil) {
    self.code = code
    self.message = message
    self.cause = cause
  }

  /// Whether only the response was ``Code/refused``, as too large for the member's memory. Any writes were applied.
  public var isResponseTooLarge: Bool { code == .refused && message.hasSuffix("any changes were applied") }

  /// The same text as ``message``.
  public var description: String { message }

  /// A kind of error. More codes may be added, so a `switch` needs a `default`.
  public struct Code: Hashable, Sendable, CustomStringConvertible {
    private enum Kind: Hashable {
      case client(String)
      case server(EtcdWire.EtcdError)
    }
    private let kind: Kind
    private init(_ name: String) { kind = .client(name) }
    fileprivate init(_ error: EtcdWire.EtcdError) { kind = .server(error) }

    /// A short description of the code.
    public var description: String {
      switch kind {
      case .client(let name): name
      case .server(let error): "\(error)"
      }
    }

    // MARK: Found by the client

    /// The endpoints, TLS settings or credentials are malformed or incomplete.
    public static let invalidConfiguration = Code("invalid configuration")
    /// No member could serve the request in time. No key was changed.
    public static let unavailable = Code("unavailable")
    /// The write was not confirmed. It may have been applied, or may still be.
    public static let outcomeUnknown = Code("outcome unknown")
    /// The task was cancelled or the client was closed. A write may still have been applied.
    public static let cancelled = Code("cancelled")
    /// A lease that was being kept alive expired, was revoked or could not be renewed in time.
    public static let leaseExpired = Code("lease expired")
    /// The candidate is no longer the election's leader.
    public static let notLeader = Code("not leader")
    /// The response could not be decoded.
    public static let malformedAnswer = Code("malformed answer")
    /// The server rejected the request for another reason; see ``EtcdClientError/message`` and
    /// ``EtcdClientError/grpcStatus``.
    public static let refused = Code("refused")

    // MARK: Answered by the store

    /// The request has an empty key.
    public static let emptyKey = Code(.emptyKey)
    /// The request requires a key that doesn't exist. Reads and deletes don't throw this.
    public static let keyNotFound = Code(.keyNotFound)
    /// The transaction exceeds the server's `--max-txn-ops`.
    public static let tooManyOperations = Code(.tooManyOperations)
    /// The transaction has conflicting writes to the same key.
    public static let duplicateKey = Code(.duplicateKey)
    /// The revision has been compacted. Read the keys again, and watch from the revision after that read.
    public static let compacted = Code(.compacted)
    /// The revision is newer than the store's current revision.
    public static let futureRevision = Code(.futureRevision)
    /// The database has reached its quota. Writes fail until space is freed and the alarm is cleared.
    public static let noSpace = Code(.noSpace)
    /// The lease expired, was revoked or never existed.
    public static let leaseNotFound = Code(.leaseNotFound)
    /// A lease with this ID already exists.
    public static let leaseExists = Code(.leaseExists)
    /// The requested time to live exceeds the server's maximum.
    public static let leaseTTLTooLarge = Code(.leaseTimeToLiveTooLarge)
    /// The request exceeds the server's `--max-request-bytes`.
    public static let requestTooLarge = Code(.requestTooLarge)
    /// The server is overloaded. Retry later.
    public static let tooManyRequests = Code(.tooManyRequests)
    /// The username or password is wrong.
    public static let authenticationFailed = Code(.authenticationFailed)
    /// The cluster requires authentication, but the client has no username.
    public static let usernameEmpty = Code(.userEmpty)
    /// The user's roles don't permit the request.
    public static let permissionDenied = Code(.permissionDenied)
    /// The authentication token is invalid or has expired.
    public static let invalidAuthToken = Code(.invalidAuthToken)
  }
}

extension EtcdClientError {
  init(_ error: StoreError) {
    message = error.status?.message ?? error.message
    cause = error.cause
    grpcStatus = error.status?.code.rawValue
    compactRevision = error.compactRevision?.rawValue
    code =
      switch error.code {
      case .unavailable: .unavailable
      case .unknownOutcome: .outcomeUnknown
      case .cancelled: .cancelled
      case .malformedAnswer: .malformedAnswer
      case .compacted: .compacted
      case .futureRevision: .futureRevision
      case .leaseNotFound: .leaseNotFound
      // The client makes these two statuses itself, in place of a response that it didn't get.
      case .exhausted where message.contains("reports excessive load") || message.contains("compressed or too large"):
        .outcomeUnknown
      case .exhausted, .refused: EtcdWire.EtcdError(text: message).map(Code.init) ?? .refused
      }
  }
}
