import HTTP2
import NIOCore
import Primitives
import Prometheus
import Replica

/// What an operator sets of the client port, with etcd's defaults.
public struct EtcdServerSettings: Sendable {
  public init() {}

  /// The etcd version that we say we are: clients choose features by it (Kubernetes asks for watch progress from 3.5.13
  /// on and for streamed ranges from 3.7 on), and etcd's own may refuse all older than the release before theirs.
  /// Semantics and texts follow this version's API.
  public static let reportedVersion = "3.7.1"
  /// The cluster version that goes with it, and that of the storage in `Status`.
  public static let reportedClusterVersion = "3.7.0"

  /// `--name` and `--advertise-client-urls`, as this member publishes them.
  public var name = ""
  public var clientURLs: [String] = []
  /// Adds the metrics of the member's other parts. It may block.
  public var addMetrics: @Sendable (inout PrometheusText) -> Void = { _ in }
  /// `--max-request-bytes`: the largest request that is proposed.
  public var maxRequestBytes = 1_572_864
  /// `--max-concurrent-streams`
  public var maximumStreams = HTTP2Limits().maxConcurrentStreams
  /// Connections at once, over all ports; more are closed as they are accepted.
  public var maximumConnections = Int.max
  /// Bytes held for all clients together, of responses that they don't read and requests that they don't finish.
  public var clientBufferBytes: Int = 1 << 30
  /// `--grpc-keepalive-min-time`: how often a client may PING.
  public var minimumPingInterval = Duration.seconds(5)
  /// `--grpc-keepalive-interval`: silence after which a client is PINGed.
  ///
  /// etcd's is two hours; a dead client's watches cost memory, so here it is shorter.
  public var keepAliveInterval = HTTP2Limits().keepAliveInterval
  /// `--grpc-keepalive-timeout`: how long it may take to answer.
  public var keepAliveTimeout = HTTP2Limits().keepAliveTimeout
  /// `--metrics=extensive`: how long calls take is told, too.
  public var timesCalls = false
  /// Nil where slow reads are not reported.
  public var slowReads: SlowReads?
  /// How long an HTTP/1.1 client may take over one request.
  public var httpRequestTimeout = EtcdServerLimits.httpIdleTimeout
  /// `--enable-grpc-gateway`
  public var servesGateway = true
  /// `--max-txn-ops`
  public var maxTxnOperations = 128
  /// `--election-timeout`
  public var electionTimeout: Duration = .seconds(1)
  /// The shortest life of a lease in seconds: one and a half election time-outs, rounded up.
  public var minimumLeaseSeconds: Int64 = 2
  /// `--auth-token`
  public var authTokens = AuthTokenSettings.simple
  /// `--bcrypt-cost`
  public var bcryptCost = 10
  /// Threads that hash and check passwords.
  public var passwordThreads: Int = 1
  /// How large users and roles may become: a snapshot has room for four times as much, since commands may be on
  /// their way.
  public var maximumAuthBytes = 256 << 20
  /// `--client-cert-auth`: a verified certificate's common name is the user of a call without a token.
  public var namesUsersByCertificate = false
  /// `--protected-prefixes`: the keys that guests can't reach (`GuestPolicy`).
  public var protectedPrefixes: [[UInt8]] = []
  /// `--cors` and `--host-whitelist`.
  public var webAccess: WebAccess = WebAccess()
  /// `--watch-progress-notify-interval`: how long a watcher that asked for it may be silent.
  public var watchProgressInterval = Duration.seconds(600)
  /// Gives memory that has fallen free back to the system, when a client asks to defragment. May take a while.
  public var releaseMemory: @Sendable () -> Void = {}
}

/// Every bound of the client port, and why.
enum EtcdServerLimits {
  /// What gRPC adds to a request of the largest size before it is refused unread; etcd's constant.
  static let messageOverheadBytes = 512 << 10
  /// Command bytes collected from one turn of an event loop before they are handed to the writer: half a
  /// log entry, so that entries fill evenly and the writer starts while we still decode.
  static let batchBytes = 512 << 10
  /// How often calls are checked for their deadlines and streams for the loss of the leader. Clients keep
  /// their own deadlines exactly; ours only free what they left behind.
  static let housekeepingInterval = Duration.milliseconds(500)
  /// Bytes waiting on a watch stream above which its watchers leave the writer and catch up later, from
  /// a view, at the client's pace. Like the other streams' queues, only while `ClientMemory` is ample.
  static let watchQueueBytes = 4 << 20
  /// How long steps of long work are done before the sockets are looked at, and how long they then wait: longer than the
  /// event loop takes for what it has to do between.
  static let longWorkSlice = TimeAmount.milliseconds(1)
  static let longWorkPause = TimeAmount.microseconds(100)
  /// Bytes and events of one step of catching up, so that one watcher holds an event loop for about a
  /// millisecond.
  static let catchUpBytes = 256 << 10
  static let catchUpEvents = 4_096
  /// Bytes of one message of a snapshot, as many as etcd's: a line of the gateway's JSON then fits into the 64 KiB that
  /// many readers of lines have room for. And of those that may wait for its client.
  static let snapshotMessageBytes = 32 << 10
  static let snapshotQueueBytes = 1 << 20
  /// Event bytes of one watch response that holds several revisions.
  static let watchResponseBytes = 1 << 20
  /// Calls of the lock and election services that wait on one event loop; each takes about a kilobyte.
  static let coordinationCalls = 100_000
  /// Bytes of one message of a RangeStream, and of those that may wait for its client.
  static let rangePieceBytes = 512 << 10
  static let rangeQueueBytes = 1 << 20
  /// Bytes above which the answer to a Range is made in parts, about as large, so that other clients' requests get their
  /// turn in between; and keys that are measured in one turn before.
  static let rangePartBytes = 128 << 10
  static let rangeMeasuredKeys = 4_096
  /// Answers of one event loop that wait to be made on another thread: each keeps its request, which may be as large as
  /// `maxRequestBytes`.
  static let waitingJobs = 64
  /// The largest message that etcd sends.
  static let largestMessage = Int(Int32.max)
  /// How long a client may read nothing of a large range, which keeps a view of the store for it.
  static let rangeStallTimeout = Duration.seconds(60)
  /// Watchers of one stream. etcd has no bound; each takes some 300 bytes here, and more at the writer.
  static let watchersPerStream = 1_000_000
  /// Watches of one stream that compaction ended and whose ids are kept for their clients to cancel.
  static let compactedWatches = 1_000
  /// Passwords that wait to be hashed or checked: some ten seconds' worth.
  static let waitingPasswords = 256
  /// Bytes of a credential; etcd's are 20 to a few hundred.
  static let credentialBytes = 8 << 10
  /// Different credentials that an event loop keeps apart before it forgets them all.
  static let credentials = 1_024
  /// How often a login whose user was changed meanwhile is checked anew.
  static let loginAttempts = 3
  /// Messages of a watch stream that wait for the member to learn of the stream's login.
  static let heldMessages = 1_000
  /// Streams are cut no finer, and a response of this size never waits for memory: its call costs about as much.
  static let leastPieceBytes: Int = 4 << 10
  /// A piece that is sent although `ClientMemory` is full, since a healthy client's socket takes it at once.
  static let smallPieceBytes: Int = 16 << 10
  /// One write to a socket: below the channel's high-water mark, and more than `HTTP2Limits.bulkTarget`.
  static let socketWriteBytes: Int = 256 << 10
  /// Bytes held for a connection with a full socket, above which its requests are not read.
  static let unreadBytesToPauseReads: Int = 1 << 20
  /// Housekeeping intervals without progress after which a connection counts as stalled: two seconds.
  static let stallChecks: Int = 4
  /// How often calls that wait for memory try again, and how many: most take their memory only in a later step.
  static let memoryRetryInterval: TimeAmount = .milliseconds(2)
  static let memoryRetryCalls: Int = 16
  /// Bytes of the reads that wait for memory on one event loop, each with 512 for its call. More are refused.
  static let postponedReadBytes: Int = 4 << 20
  /// Steps of catching up that read value files at once. Their events are not counted until they are sent.
  static let catchUpFileSteps: Int = 8
  /// Guests leave a quarter of the quota and half of the connections to trusted clients.
  static let reservedQuotaDivisor: UInt64 = 4
  static let reservedConnectionsDivisor: Int = 2
  /// See `HTTP2Limits.pongDelay`.
  static let pongDelay: Duration = .milliseconds(200)
  /// How long a connection may be open without having said what it speaks.
  static let firstBytesTimeout = Duration.seconds(30)
  /// How long an HTTP/1.1 client may take over one request, and a connection be kept without any; etcd's
  /// read time-out.
  static let httpIdleTimeout = Duration.seconds(300)
  /// Bytes of an HTTP/1.1 request's body, which no endpoint reads.
  static let httpBodyBytes = 64 << 10
}
