import KubeAPI
import KubeKinds
import KubeSchema
import Logging

/// Asks webhooks about what clients want to write: first those that may change it, then those that may refuse it.
///
/// # The problem
///
/// Certificates are put into objects, sidecars into pods, and policies keep objects out, by programs that the API
/// server knows nothing of. They must see every write that they ask for, in a form that they know; a cluster must go
/// on when one of them is slow or dead; and a cluster without any must not pay for them.
///
/// # The design
///
/// `MutatingWebhookConfiguration` and `ValidatingWebhookConfiguration` objects say who is asked about what. They are
/// read from the cache when one of them has changed; where there are none, a write costs a look at empty lists.
///
/// ```
/// defaults ─▶ what the server adds ─▶ mutating webhooks ─▶ validation ─▶ validating webhooks ─▶ quotas
///                     ▲               one by one   │                     all at once
///                     └── once more after a change ┘
/// ```
///
/// Mutating webhooks are asked in the order of their configurations' names. After a change the server completes the
/// object anew, and those that were asked before the change and want it (`reinvocationPolicy`) are asked a second
/// time; nobody is asked a third time, so it ends. Validating webhooks can't see each other's work.
///
/// Only what clients want is asked about. What the server does by itself (its bootstrap, the pod that an eviction
/// deletes, the objects of a custom kind that goes) isn't, nor are webhook configurations: a webhook that refuses
/// everything could never be taken away. Webhooks from files (`StaticManifests`) come first, and do see those.
///
/// # Worked example
///
/// Webhook `a` puts a label on new pods, webhook `b` a sidecar. `kubectl run` sends a pod: `a` adds its label, `b` its
/// container. The server gives that container the service account's volume, too, and asks `a` again if its policy is
/// `IfNeeded`, as there is a container now that it hasn't seen. Then the pod is validated, whoever put what into it.
///
/// Source: Kubernetes, "Dynamic Admission Control".
final class AdmissionWebhooks: Sendable {
  /// The webhooks of a phase in the order in which they are asked.
  private struct Phase {
    let fromFiles: StaticManifestSource?
    let fromAPI: CacheReading<[AdmissionWebhook]>
  }

  private let mutating: Phase
  private let validating: Phase
  private let scheme: @Sendable () -> Scheme
  private let find: Admission.Find
  private let authorizer: any Authorizer
  private let uid: @Sendable () -> String
  private let client: WebhookClient
  private let configured: ConfiguredAdmission
  private let converter: ObjectConverter
  private let logger: Logger

  /// - Parameters:
  ///   - find: for the namespaces of objects.
  ///   - authorizer: for conditions that ask what a user may do.
  init(
    cache: WatchCache, scheme: @escaping @Sendable () -> Scheme, find: @escaping Admission.Find,
    authorizer: any Authorizer, client: WebhookClient, converter: ObjectConverter,
    configured: ConfiguredAdmission, environment: ServerEnvironment, logger: Logger
  ) {
    func phase(_ plugin: StaticManifests.Plugin, _ prefix: String) -> Phase {
      Phase(
        fromFiles: configured.source(of: plugin),
        fromAPI: CacheReading(cache, prefix) { $0[0].flatMap { $0["webhooks"].elements.map(AdmissionWebhook.init) } })
    }
    mutating = phase(.mutatingWebhook, "/registry/mutatingwebhookconfigurations/")
    validating = phase(.validatingWebhook, "/registry/validatingwebhookconfigurations/")
    self.configured = configured
    self.scheme = scheme
    self.find = find
    self.authorizer = authorizer
    self.logger = logger
    uid = environment.uid
    self.client = client
    self.converter = converter
  }

  // MARK: Who is asked

  /// The webhooks that may have to be asked about a resource.
  private func webhooks(
    _ phase: Phase, for resource: ResourceDefinition
  ) async throws(StatusError) -> [AdmissionWebhook] {
    if resource.isExemptFromWebhooks { return [] }
    let isOwnKind: Bool = resource.kind.group == ResourceDefinition.webhookGroup
    let stored: [AdmissionWebhook] = isOwnKind ? [] : try await phase.fromAPI.settled() ?? []
    return phase.fromFiles.map { $0.manifests.webhooks + stored } ?? stored
  }

  /// Whether webhooks may be asked about an operation on a resource.
  func concern(_ operation: AdmissionRequest.Operation, of resource: ResourceDefinition, subresource: String) -> Bool {
    let webhooks = [mutating, validating].flatMap {
      ($0.fromFiles?.manifests.webhooks ?? []) + ($0.fromAPI.current ?? [])
    }
    if webhooks.isEmpty || resource.isExemptFromWebhooks { return false }
    let versions = scheme().versions(of: resource)
    return webhooks.contains {
      $0.filter.version(for: operation, of: versions, subresource: subresource) != nil
    }
  }

  /// The version in which a webhook is to be asked; nil where it isn't to be asked.
  ///
  /// - Throws: 403 where its conditions can't tell, and it mustn't fail.
  private func version(
    _ webhook: AdmissionWebhook, _ request: AdmissionRequest, _ versions: [ResourceDefinition]
  ) async throws(StatusError) -> ResourceDefinition? {
    guard let version = try await webhook.filter.version(for: request, of: versions, find) else {
      return nil
    }
    if webhook.conditions.isEmpty { return version }
    let request = try await converter.converted(request, to: version)
    do throws(MatchConditions.Failure) {
      let facts = await request.answering(request.facts(in: version, authorizer), by: authorizer) {
        _ = try? webhook.conditions.match($0)
      }
      return try webhook.conditions.match(facts) ? version : nil
    } catch {
      if webhook.ignoresFailures { return nil }
      throw .forbidden(request.resource.groupResource, name: request.name, why: error.message)
    }
  }

  // MARK: Asking

  /// Lets webhooks change what is to be written.
  ///
  /// - Parameters:
  ///   - request: made only where there is a webhook.
  ///   - isChanged: a policy has changed the object already.
  ///   - complete: what the server itself adds to the object; done again after a change.
  /// - Returns: the object as it is now; nil where nobody changed it.
  /// - Throws: what a webhook refuses the request with; 500 where one fails that mustn't.
  func mutate(
    _ resource: ResourceDefinition, _ warnings: Warnings?, _ request: () -> AdmissionRequest,
    isChanged: Bool = false, complete: (inout Value) async throws(StatusError) -> Void
  ) async throws(StatusError) -> Value? {
    let webhooks = try await webhooks(mutating, for: resource)
    if webhooks.isEmpty, !isChanged { return nil }
    var request = request()
    let versions = scheme().versions(of: resource)
    var repetition = Reinvocation()
    for webhook in webhooks {
      guard let version = try await version(webhook, request, versions) else { continue }
      if try await change(&request, by: webhook, version, warnings) { repetition.noteChange() }
      repetition.noteAsked(webhook)
    }
    guard repetition.hasChange || isChanged else { return nil }
    let changed = request.object
    try await complete(&request.object)
    if request.object != changed { repetition.noteChange() }
    while let webhook = repetition.takeDue() {
      guard let version = try await version(webhook, request, versions) else { continue }
      if try await change(&request, by: webhook, version, warnings) { repetition.noteChange() }
    }
    return request.object
  }

  /// - Returns: whether the webhook has changed the object.
  private func change(
    _ request: inout AdmissionRequest, by webhook: AdmissionWebhook, _ version: ResourceDefinition,
    _ warnings: Warnings?
  ) async throws(StatusError) -> Bool {
    var shown = try await converter.converted(request, to: version)
    guard let answer = try await ask(webhook, shown, version, mayChange: true) else { return false }
    warnings?.add(answer.warnings)
    if let refusal = answer.refusal { throw refusal }
    guard try shown.apply(answer.patch, by: webhook.name, in: version) else { return false }
    request.object = try await converter.converted(shown.object, to: request.resource)
    return true
  }

  /// Lets webhooks judge what is about to be written.
  ///
  /// - Parameter request: made only where there is a webhook.
  /// - Throws: the first refusal in the order of the configurations; 500 where a webhook fails that mustn't.
  func validate(
    _ resource: ResourceDefinition, _ warnings: Warnings?, _ request: () -> AdmissionRequest
  ) async throws(StatusError) {
    let webhooks = try await webhooks(validating, for: resource)
    if webhooks.isEmpty { return }
    let request = request()
    let versions = scheme().versions(of: resource)
    var asked: [(webhook: AdmissionWebhook, version: ResourceDefinition)] = []
    for webhook in webhooks {
      if let version = try await version(webhook, request, versions) { asked.append((webhook, version)) }
    }
    let answers = await withTaskGroup(of: (place: Int, answer: Result<AdmissionAnswer?, StatusError>).self) { group in
      for (place, (webhook, version)) in asked.enumerated() {
        group.addTask {
          do throws(StatusError) {
            return (place, .success(try await self.ask(webhook, request, version, mayChange: false)))
          } catch {
            return (place, .failure(error))
          }
        }
      }
      return await group.reduce(into: []) { $0.append($1) }.sorted { $0.place < $1.place }.map(\.answer)
    }
    for case .success(let answer?) in answers { warnings?.add(answer.warnings) }
    for answer in answers {
      if let refusal = try answer.get()?.refusal { throw refusal }
    }
  }

  /// - Returns: nil where the webhook failed and may.
  private func ask(
    _ webhook: AdmissionWebhook, _ request: AdmissionRequest, _ version: ResourceDefinition, mayChange: Bool
  ) async throws(StatusError) -> AdmissionAnswer? {
    if request.isDryRun, webhook.hasSideEffects {
      throw .badRequest("admission webhook \(quoted(webhook.name)) does not support dry run")
    }
    let uid = uid()
    let request = try await converter.converted(request, to: version)
    do throws(WebhookFailure) {
      let review = try await client.ask(
        webhook, request.review(uid: uid, in: version, as: webhook.reviewVersion),
        as: configured.login(of: mayChange ? .mutatingWebhook : .validatingWebhook, at: webhook.address))
      let answer = try AdmissionAnswer(
        review, to: uid, from: webhook.name, mayChange: mayChange, in: webhook.reviewVersion)
      for member in answer.auditAnnotations.members {
        RequestAudit.current?.annotate("\(webhook.name)/\(member.key)", member.value.string ?? "")
      }
      return answer
    } catch {
      let text = "failed calling webhook \(quoted(webhook.name)): \(error.reason)"
      // A client that has gone has ended the call, not the webhook.
      guard webhook.ignoresFailures, !Task.isCancelled else { throw .internalError(text) }
      logger.warning(
        "{error}", metadata: ["msg": "an admission webhook failed", "error": "\(text)", "policy": "Ignore"])
      return nil
    }
  }
}
