import HTTP2

extension MetricsPage {
  static func addCalls(_ sums: LoopMetrics, to page: inout PrometheusPage) {
    func labels(_ method: EtcdMethod) -> String {
      let parts = method.path.split(separator: "/")
      return "grpc_method=\"\(parts[1])\",grpc_service=\"\(parts[0])\","
        + "grpc_type=\"\(method.shape.rawValue)\""
    }
    // As in etcd, methods that were never called are exported with zero, because a rate needs an initial sample.
    func values(_ count: (EtcdMethod) -> UInt64) -> [(labels: String, value: UInt64)] {
      EtcdMethod.allCases.map { (labels($0), count($0)) }
    }
    page.labelled(
      "grpc_server_started_total", "counter", "RPCs started.", values { sums.started[$0.rawValue] })
    var handled: [(String, UInt64)] = []
    for method in EtcdMethod.allCases {
      for number in 0..<LoopMetrics.codes {
        let count = sums.handled[method.rawValue * LoopMetrics.codes + number]
        guard let code = GRPCStatus.Code(rawValue: number) else { continue }
        handled.append(("grpc_code=\"\(Self.name(of: code))\"," + labels(method), count))
      }
    }
    page.labelled("grpc_server_handled_total", "counter", "RPCs completed.", handled)
    page.labelled(
      "etcd_server_client_requests_total", "counter", "Client requests, by client API version.",
      sums.clientRequests.series)
    page.labelled(
      "grpc_server_msg_received_total", "counter", "gRPC messages received.", values(sums.received))
    page.labelled(
      "grpc_server_msg_sent_total", "counter", "gRPC messages sent.", values(sums.sent))
    if !sums.durations.isEmpty {
      page.histogram(
        "grpc_server_handling_seconds", "RPC latency.", bounds: CallDurations.bounds,
        zip(EtcdMethod.allCases, sums.durations).map { (labels($0.0), $0.1.counts, $0.1.sum) })
    }
  }

  /// The code as Go's gRPC writes it.
  private static func name(of code: GRPCStatus.Code) -> String {
    switch code {
    case .ok: "OK"
    case .cancelled: "Canceled"
    case .unknown: "Unknown"
    case .invalidArgument: "InvalidArgument"
    case .deadlineExceeded: "DeadlineExceeded"
    case .notFound: "NotFound"
    case .alreadyExists: "AlreadyExists"
    case .permissionDenied: "PermissionDenied"
    case .resourceExhausted: "ResourceExhausted"
    case .failedPrecondition: "FailedPrecondition"
    case .aborted: "Aborted"
    case .outOfRange: "OutOfRange"
    case .unimplemented: "Unimplemented"
    case .internal: "Internal"
    case .unavailable: "Unavailable"
    case .dataLoss: "DataLoss"
    case .unauthenticated: "Unauthenticated"
    }
  }
}
