import HTTP1Client
import HostEnvironment
import KubeAPI
import Primitives

/// Carries questions to webhooks and their answers back.
struct WebhookClient: Sendable {
  enum Limits {
    /// Of an answer: as much as the body of a request may have.
    static let answerBytes = 3 << 20
    /// Of an answer that is none, what is told of it.
    static let shownBytes = 256
  }

  let connections: ExtensionConnections

  /// Sends a question to an admission webhook and waits for the answer, no longer than the webhook's time-out.
  func ask(_ webhook: AdmissionWebhook, _ question: Value, as login: WebhookLogin? = nil) async throws(WebhookFailure)
    -> Value
  {
    var address: ExtensionAddress = webhook.address
    address.login = login
    let seconds = webhook.timeout.components.seconds
    // It is told how long it has.
    let query = "?timeout=\(seconds)s"
    do throws(WebhookFailure) {
      return try await ask(address, query: query, timeout: webhook.timeout, question)
    } catch {
      let url = webhook.address.target.map { "\($0)\(query)" } ?? ""
      throw WebhookFailure("failed to call webhook: Post \(quoted(url)): \(error.reason)").caused(by: error)
    }
  }

  /// Sends a question and waits for the answer.
  ///
  /// - Parameters:
  ///   - query: what follows the path, with its question mark.
  ///   - limit: of the answer, in bytes.
  func ask(
    _ address: ExtensionAddress, query: String, timeout: Duration, _ question: Value,
    limit: Int = Limits.answerBytes
  ) async throws(WebhookFailure) -> Value {
    let body = question.json
    let deadline = MonotonicTime.now + timeout
    let answer = await within(timeout) { await self.answer(from: address, query, timeout, body, limit) }
    switch answer {
    case .success(let value)?: return value
    // The connection has timers of the same length. Whichever fires first, the cause is the same.
    case .failure(let failure)? where MonotonicTime.now < deadline: throw failure
    default: throw WebhookFailure("context deadline exceeded")
    }
  }

  private func answer(
    from address: ExtensionAddress, _ query: String, _ timeout: Duration, _ body: [UInt8],
    _ limit: Int
  ) async -> Result<Value, WebhookFailure> {
    let request = OutgoingRequest(
      method: "POST", target: (address.target?.path ?? "/") + query,
      headers: [
        ("user-agent", "martlet-apiserver"), ("content-type", "application/json"),
        ("accept", "application/json"),
      ], body: body)
    do {
      // Webhooks must take the same question twice.
      let response = try await connections.send(
        request, to: address, timeout: timeout, isRepeatable: true)
      let bytes = try await response.body.collect(limit: limit)
      guard (200...206).contains(response.status) else {
        let text = String(decoding: bytes.prefix(Limits.shownBytes), as: UTF8.self)
        throw WebhookFailure("the webhook answered \(response.status): \(text)")
      }
      return .success(try Value(json: bytes))
    } catch let failure as WebhookFailure {
      return .failure(failure)
    } catch {
      return .failure(WebhookFailure("\(error)"))
    }
  }
}
