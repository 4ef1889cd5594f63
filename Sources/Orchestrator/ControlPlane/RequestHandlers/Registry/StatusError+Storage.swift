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

  /// Why a record can't be read, in the words of Kubernetes 1.37.
  static func corruption(at key: String, _ why: String, isUndecryptable: Bool) -> String {
    let problem: String = isUndecryptable ? "data from the storage is not transformable" : "object not decodable"
    return "StorageError: corrupt object, Code: 7, Key: \(key), ResourceVersion: 0, AdditionalErrorMsg: "
      + "\(problem) revision=0: \(why)"
  }

  /// The error of a list with unreadable records. Its causes name the first hundred keys, as in Kubernetes.
  ///
  /// - Parameter failures: the reason for each key; not empty.
  static func storeReadError(
    _ resource: GroupResource, _ failures: [String: String], isUndecryptable: (String) -> Bool
  ) -> StatusError {
    let limit: Int = 100
    var causes: [Cause] = failures.sorted { $0.key < $1.key }.prefix(limit).map { key, why in
      let message: String = corruption(at: key, why, isUndecryptable: isUndecryptable(key))
      return Cause(reason: "UnexpectedServerResponse", message: message, field: key)
    }
    let more: String = causes.count > 1 ? " (and \(causes.count - 1) more)" : ""
    let message: String = "failed to read one or more \(resource) from the storage: \(causes[0].message)\(more)"
    if causes.count == limit {
      causes.append(Cause(reason: "FieldValueTooMany", message: "too many errors, the list is truncated"))
    }
    return StatusError(
      code: 500, reason: "StorageReadError", message: message,
      details: Details(name: "list", group: resource.group, kind: resource.resource, causes: causes))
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
