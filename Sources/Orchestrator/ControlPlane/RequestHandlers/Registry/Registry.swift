import KubeSchema
import Logging

/// Builds the parts that read, admit, write and delete objects, and connects them. It has no behaviour of its own:
/// each handler takes the parts that it needs.
package struct Registry: Sendable {
  package let reader: ObjectReader
  package let lister: ObjectLister
  let writer: StoreWriter
  package let admission: AdmissionChain
  package let pipeline: WritePipeline
  package let deleter: ObjectDeleter

  package init(
    scheme: @escaping @Sendable () -> Scheme, store: EncryptedStore, cache: WatchCache, roles: RoleAuthorizer,
    allocation: ServiceAllocation, tolerations: Admission.Tolerations, givesServiceAccounts: Bool,
    configured: ConfiguredAdmission, environment: ServerEnvironment, logger: Logger
  ) {
    let client = WebhookClient(
      connections: ExtensionConnections(ServiceEndpoints(cache: cache), random: environment.random))
    let converter = ObjectConverter(client: client, scheme: scheme, uid: environment.uid)
    reader = ObjectReader(scheme: scheme, store: store, cache: cache, converter: converter)
    lister = ObjectLister(reader: reader)
    writer = StoreWriter(scheme: scheme, store: store, cache: cache, converter: converter)

    Admission.lendTimeZones()
    var plugins = Admission(reader: reader, tolerations: tolerations, givesServiceAccounts: givesServiceAccounts)
    plugins.podSecurity = configured.podSecurity
    let dynamicAdmission = DynamicAdmission(
      webhooks: AdmissionWebhooks(
        cache: cache, scheme: scheme, find: plugins.find, authorizer: roles, client: client, converter: converter,
        configured: configured, environment: environment, logger: logger),
      policies: PolicyContext(
        cache: cache, scheme: scheme, find: plugins.find, authorizer: roles, converter: converter,
        configured: configured, logger: logger),
      plugins: plugins, random: environment.random)
    let allocator = ServiceAllocator(allocation: allocation, store: store, cache: cache, random: environment.random)
    admission = AdmissionChain(
      plugins: plugins, configured: configured, dynamicAdmission: dynamicAdmission,
      nodeRestriction: NodeRestriction(reader: reader, roles: roles),
      certificateSigner: CertificateSignerAdmission(roles: roles),
      claimStatus: ClaimStatusAdmission(roles: roles, plugins: plugins),
      escalation: EscalationCheck(roles: roles, reader: reader),
      naming: CustomResourceNaming(cache: cache, now: environment.now), allocator: allocator, scheme: scheme,
      environment: environment)

    pipeline = WritePipeline(
      admission: admission, quotas: ResourceQuotaAdmission(reader: reader), reader: reader, writer: writer,
      now: environment.now)
    deleter = ObjectDeleter(
      reader: reader, writer: writer, pipeline: pipeline, dynamicAdmission: dynamicAdmission, allocator: allocator,
      now: environment.now)
  }
}
