import KubeAPI
import KubeSchema

/// The steps of a write, in the order in which they run. Create, update, patch, apply and their dry runs all take this
/// list. The order is kube-apiserver's: mutating admission, the kind's strategy, validating admission.
///
/// To add a step, add a case at its place, say in `applies` which writes take it, and run it in `AdmissionChain`.
///
/// ResourceQuota is no step: it runs with the store transaction (`WritePipeline`).
enum WriteStep: CaseIterable {
  case defaulting
  case ownerReferenceDeduplication

  // Mutating admission.
  /// Refuses a new custom resource while its definition is being deleted.
  case definitionLifecycle
  case namespaceLifecycle
  /// Runs before the webhooks: a node is checked for the object that it sent, not for changes that webhooks make.
  case nodeRestriction
  /// Records the client as the manager of the fields that it changed. Fields that later steps add have no manager.
  case managedFields
  /// Gives an undeleted object its field managers back.
  case formerManagers
  /// ServiceAccount, DefaultTolerationSeconds, Priority, RuntimeClass and the others of `Admission.mutate`.
  case mutatingPlugins
  case mutatingWebhooks

  // The kind's strategy.
  case prepare
  /// After the strategy, which discards what a status update does to the spec.
  case olderBuildTaint
  case customResourceNaming
  /// Checks a ValidatingAdmissionPolicy against custom resources too. Its strategy knows only the built-in kinds.
  case policyTypeCheck
  /// An update that changes nothing isn't stored, and takes only `certificateSigner` and `policiesAndWebhooks`.
  case noOpDetection
  /// A write whose cluster IP or node port turns out to be taken resumes here.
  case serviceAllocation
  case validation
  case timeZoneValidation

  // Validating admission.
  /// CertificateApproval, CertificateSigning and ClusterTrustBundleAttest.
  case certificateSigner
  case claimStatus
  /// PodResizeValidator and NodeDeclaredFeatureValidator.
  case resize
  /// RBAC: nobody grants a permission that they don't have.
  case escalationCheck
  /// LimitRanger and PersistentVolumeClaimResize.
  case limitRanger
  /// ServiceAccount, for ephemeral containers. A new pod is checked with its mutation.
  case serviceAccount
  case priority
  case podSecurity
  case eventRateLimit
  case warnings
  /// ValidatingAdmissionPolicy, then ValidatingAdmissionWebhook.
  case policiesAndWebhooks

  static let all: ArraySlice<WriteStep> = allCases[...]
  static let fromServiceAllocation: ArraySlice<WriteStep> = all.drop { $0 != .serviceAllocation }

  /// Whether a write takes this step. A step may still find that the kind is none of its business.
  func applies(to write: WriteRequest) -> Bool {
    switch self {
    case .defaulting, .ownerReferenceDeduplication, .prepare, .validation, .podSecurity, .warnings: true
    case .definitionLifecycle: write.isCreate && write.resource.isEnding
    case .policyTypeCheck: write.subresource.isEmpty && write.resource.storagePrefix == "validatingadmissionpolicies"
    case .namespaceLifecycle: write.isCreate && write.resource.isNamespaced
    case .mutatingPlugins: write.subresource.isEmpty || write.subresource == "resize"
    case .serviceAccount: write.subresource == "ephemeralcontainers"
    case .nodeRestriction, .mutatingWebhooks, .certificateSigner, .escalationCheck, .policiesAndWebhooks:
      write.options.author != nil
    case .customResourceNaming: CustomResourceNaming.concerns(write.resource, subresource: write.subresource)
    case .olderBuildTaint: write.resource.isNode
    case .claimStatus: write.subresource == "status" && write.resource.kind.group == "resource.k8s.io"
    case .eventRateLimit: write.resource.plural == "events"
    case .resize: write.subresource == "resize"
    case .noOpDetection: !write.isCreate
    case .serviceAllocation: write.subresource.isEmpty && ServiceAllocation.concerns(write.resource)
    case .managedFields: write.fields != nil
    case .timeZoneValidation, .priority, .formerManagers: write.subresource.isEmpty
    case .limitRanger: write.subresource.isEmpty || write.subresource == "resize"
    }
  }
}
