import EtcdProto
import HTTP2
import SwiftProtobuf

/// grpc.health.v1. As in etcd there is one entry, without a name, for the whole server.
struct HealthService {
  let responder: Responder

  private static let serving = {
    var response = Grpc_Health_V1_HealthCheckResponse()
    response.status = .serving
    return response
  }()

  func handle(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    switch call.method {
    case .healthCheck:
      let request = try Grpc_Health_V1_HealthCheckRequest(serializedBytes: Array(message))
      guard request.service.isEmpty else { return responder.fail(call, GRPCStatus(.notFound, "unknown service")) }
      responder.respond(call, Self.serving)
    case .healthList:
      var response = Grpc_Health_V1_HealthListResponse()
      response.statuses[""] = Self.serving
      responder.respond(call, response)
    default: responder.failUnimplemented(call)
    }
  }

  /// Answers a health watch. The status never changes, so the first response is the only one.
  func received(_ message: UnsafeRawBufferPointer, on call: Call) {
    do {
      let request = try Grpc_Health_V1_HealthCheckRequest(serializedBytes: Array(message))
      var response = Self.serving
      if !request.service.isEmpty { response.status = .serviceUnknown }
      responder.sendControl(call, try response.serializedBytes())
    } catch {
      responder.fail(call, .malformedRequest)
    }
  }
}
