import EtcdTransport
import KubeAPI
import KubeSchema

extension StatusError {
  /// What a failure of the store means to a client.
  init(_ error: StoreError) {
    self =
      switch error.code {
      case .compacted:
        .expired("The resourceVersion for the provided list is too old.")
      case .futureRevision:
        .timeout("the requested resource version is not available yet", retryAfterSeconds: 1)
      case .unavailable: .serviceUnavailable("the store can't be reached: \(error.message)")
      case .unknownOutcome:
        .timeout("the store gave no answer: \(error.message)", retryAfterSeconds: 1)
      case .exhausted: .internalError("the store is out of space: \(error.message)")
      case .cancelled: .timeout("the request was cancelled")
      case .leaseNotFound, .malformedAnswer, .refused: error.cause as? StatusError ?? .internalError(error.description)
      }
  }

  /// The error for a write whose response was lost. It has no `Retry-After`, which would make Kubernetes' clients
  /// repeat the write.
  static func unknownOutcome(_ error: StoreError) -> StatusError {
    .internalError("the write may or may not have been applied: \(error.message)")
  }

  /// The 409 for a request that names a UID, where another object has the name now.
  static func uidPrecondition(
    _ uid: String, failedBy object: StoredObject, of resource: ResourceDefinition
  ) -> StatusError {
    .conflict(
      resource.groupResource, name: object.name,
      why: "Precondition failed: UID in precondition: \(uid), UID in object meta: \(object.uid)")
  }
}

/// Runs a request to the store and turns its failure into a Status.
package func storing<Answer>(_ body: () async throws(StoreError) -> Answer) async throws(StatusError) -> Answer {
  do throws(StoreError) { return try await body() } catch { throw StatusError(error) }
}
