import KubeAPI
import KubeKinds
import KubeSchema
import Primitives

/// Runs the steps of a write (`WriteStep`). It stores nothing.
///
/// The steps are cases of one `switch`, not objects in a list. A step that has nothing to do then costs a branch, with
/// no allocation and no async call, and all steps change the object in place.
package final class AdmissionChain: Sendable {
  let plugins: Admission
  let configured: ConfiguredAdmission
  let dynamicAdmission: DynamicAdmission
  let nodeRestriction: NodeRestriction
  let certificateSigner: CertificateSignerAdmission
  let claimStatus: ClaimStatusAdmission
  let escalation: EscalationCheck
  package let naming: CustomResourceNaming
  let allocator: ServiceAllocator
  let scheme: @Sendable () -> Scheme
  let environment: ServerEnvironment

  init(
    plugins: Admission, configured: ConfiguredAdmission, dynamicAdmission: DynamicAdmission,
    nodeRestriction: NodeRestriction,
    certificateSigner: CertificateSignerAdmission, claimStatus: ClaimStatusAdmission, escalation: EscalationCheck,
    naming: CustomResourceNaming,
    allocator: ServiceAllocator, scheme: @escaping @Sendable () -> Scheme, environment: ServerEnvironment
  ) {
    self.plugins = plugins
    self.configured = configured
    self.dynamicAdmission = dynamicAdmission
    self.nodeRestriction = nodeRestriction
    self.certificateSigner = certificateSigner
    self.claimStatus = claimStatus
    self.escalation = escalation
    self.naming = naming
    self.allocator = allocator
    self.scheme = scheme
    self.environment = environment
  }

  func run(
    _ steps: ArraySlice<WriteStep>, _ write: WriteRequest, _ state: inout WriteState
  ) async throws(StatusError) {
    for step in steps where step.applies(to: write) {
      if state.isNoOp, step != .policiesAndWebhooks, step != .certificateSigner { continue }
      switch step {
      case .defaulting:
        Self.applyDefaults(write, &state)
        try state.object.checkGrowth("with its defaults")
      case .ownerReferenceDeduplication:
        write.options.dropRepeatedOwners(of: &state.object)
      case .definitionLifecycle:
        throw .forbidden(
          write.resource.groupResource, name: state.object["metadata"]["name"].string ?? "",
          why: "create not allowed while custom resource definition is terminating")
      case .namespaceLifecycle:
        try await plugins.admitCreate(state.object, of: write.resource, namespace: write.namespace)
      case .nodeRestriction:
        guard let node = write.options.author?.nodeName else { continue }
        if write.isCreate {
          try await nodeRestriction.checkCreation(of: state.object, by: node, write)
        } else {
          if write.resource.isPod { NodeRestriction.keepClaims(of: &state.object, from: state.old) }
          try NodeRestriction.checkChange(of: state.object, from: state.old, by: node, in: write.resource)
        }
        guard write.subresource.isEmpty, write.resource.isNode else { continue }
        try await nodeRestriction.admitReturn(of: &state.object, from: state.old, by: node, in: write.resource)
      case .managedFields:
        await Self.updateManagedFields(write, &state)
      case .formerManagers:
        try FormerManagers.restore(in: &state.object)
      case .mutatingPlugins where !write.isCreate:
        plugins.mutateUpdate(&state.object, from: state.old, of: write.resource, subresource: write.subresource)
      case .mutatingPlugins:
        try await plugins.mutate(
          &state.object, of: write.resource, namespace: write.namespace, random: environment.random)
      case .mutatingWebhooks:
        guard let changed = try await dynamicAdmission.mutate(state.object, from: state.old, write) else { continue }
        let managers = state.object["metadata"]["managedFields"]
        state.object = changed
        if !ManagedFields.isValid(changed["metadata"]["managedFields"]) {
          state.object["metadata"]["managedFields"] = managers
        }
      case .prepare:
        if write.isCreate {
          let revision = state.object["metadata"].remove("resourceVersion")?.string
          try prepareForCreate(&state.object, write)
          if let revision, UInt64(revision) ?? 0 > 0 {
            // Restore the resourceVersion so that policies and webhooks see it.
            state.object["metadata"]["resourceVersion"] = Value(revision)
            state.createsWithRevision = true
          }
        } else {
          Self.prepareForUpdate(&state.object, from: state.old, write)
        }
      case .olderBuildTaint:
        OlderBuild.updateTaint(of: &state.object, in: write.resource.version)
      case .customResourceNaming:
        state.naming = naming.decide(&state.object)
      case .policyTypeCheck:
        guard state.object["spec"] != state.old["spec"] else { continue }
        state.object["status"]["typeChecking"] = PolicyTypeCheck.result(state.object["spec"], scheme())
      case .noOpDetection:
        Self.detectNoOp(&state)
      case .serviceAllocation:
        try allocator.allocate(&state.object, from: state.old, &state.allocation)
      case .validation where CertificateContents.concerns(write.resource):
        try CertificateContents.validate(
          state.object, from: state.old, write.resource, subresource: write.subresource, now: write.now)
      case .validation where write.resource.structure != nil:
        let result: Result<Void, StatusError> = StructuralSchema.$ruleVersion.withValue(scheme().version) {
          Result { () throws(StatusError) in try Self.validate(write, state) }
        }
        try result.get()
      case .validation:
        try Self.validate(write, state)
      case .timeZoneValidation:
        try Admission.checkTimeZone(of: state.object, write.resource)
      case .certificateSigner:
        guard write.resource.kind.group == "certificates.k8s.io" else { continue }
        try await certificateSigner.check(
          state.object, from: state.old, write.resource, subresource: write.subresource, by: write.options.author)
      case .claimStatus:
        try await claimStatus.check(state.object, from: state.old, write)
      case .resize:
        try await plugins.admitResize(state.object, from: state.old, of: write.resource)
      case .escalationCheck:
        guard let author = write.options.author, escalation.concerns(write.resource, by: author) else { continue }
        try await escalation.check(state.object, from: state.old, write, by: author)
      case .limitRanger:
        try plugins.admitAmounts(state.object, from: state.old, of: write.resource, namespace: write.namespace)
      case .serviceAccount:
        try await plugins.validateServiceAccount(
          of: state.object, write.resource, namespace: write.namespace, isNew: false)
      case .priority:
        try plugins.admitPriorityClass(state.object, isNew: write.isCreate, of: write.resource)
      case .podSecurity:
        try await plugins.admitSecurity(
          state.object, from: state.old, of: write.resource, subresource: write.subresource,
          namespace: write.namespace, by: write.options.author, write.options.warnings)
      case .eventRateLimit:
        try configured.admitEvent(state.object, write)
      case .warnings where write.resource.kind.group == ResourceDefinition.webhookGroup && write.subresource.isEmpty:
        write.options.warnings?.add(AdmissionKindRules.warnings(about: state.object, write.resource, in: scheme()))
        fallthrough
      case .warnings:
        plugins.advise(
          on: state.object, from: state.old, of: write.resource, subresource: write.subresource, write.options.warnings)
      case .policiesAndWebhooks:
        try await dynamicAdmission.validate(state.object, from: state.old, write)
      }
    }
  }

  // MARK: Steps

  private static func validate(_ write: WriteRequest, _ state: borrowing WriteState) throws(StatusError) {
    if write.isCreate {
      try write.resource.validate(state.object)
      try AdmissionKindRules.checkName(ofNew: state.object, write.resource)
    } else {
      try write.resource.validateUpdate(
        state.object, from: state.old, subresource: write.subresource.isEmpty ? nil : write.subresource,
        warn: { write.options.warnings?.add($0) })
    }
  }

  private static func applyDefaults(_ write: WriteRequest, _ state: inout WriteState) {
    // An apply that changes no field gets no defaults. The storage version may prune them, and then every repetition
    // would count a new generation.
    if write.resource.structure != nil, write.fields == nil, !write.isCreate {
      var applied: Value = state.object
      applied["metadata"]["managedFields"] = state.old["metadata"]["managedFields"]
      if applied == state.old { return }
    }
    PodStatusWrite.skippingSpec(of: &state.object, from: state.old, write.resource, subresource: write.subresource) {
      write.resource.applyDefaults(&$0)
    }
    // An earlier release may have stored the old object with different defaults. That difference must not count as the
    // client's change. Leases have no defaults.
    if !write.isCreate, write.subresource.isEmpty, write.resource.storagePrefix != "leases",
      state.object["spec"] != state.old["spec"]
    {
      state.old = write.resource.current(state.old)
    }
  }

  private func prepareForCreate(_ object: inout Value, _ write: WriteRequest) throws(StatusError) {
    if let author = write.options.author {
      CertificateSignerAdmission.setRequester(of: &object, write.resource, to: author)
    }
    try write.resource.prepareForCreate(
      &object,
      ResourceDefinition.Creation(
        namespace: write.namespace, uid: environment.uid(), now: write.now, random: environment.random()))
  }

  private static func prepareForUpdate(_ object: inout Value, from old: Value, _ write: WriteRequest) {
    // Keep managedFields: some subresources start from the old object and copy only their own part of the new one.
    let managers = object["metadata"]["managedFields"]
    defer { object["metadata"]["managedFields"] = managers }
    if write.subresource == "finalize" {
      // Only the namespace's finalizers may change here.
      let finalizers = object["spec"]["finalizers"]
      object = old
      object["spec"]["finalizers"] = finalizers
      object["metadata"]["resourceVersion"] = .null
    } else {
      object["metadata"]["resourceVersion"] = .null
      write.resource.prepareForUpdate(
        &object, from: old, subresource: write.subresource.isEmpty ? nil : write.subresource, now: write.now)
    }
  }

  /// Detects an update that changes nothing. New timestamps in managedFields don't count as a change.
  private static func detectNoOp(_ state: inout WriteState) {
    let managers = state.object["metadata"]["managedFields"]
    var old = state.old
    old["metadata"]["resourceVersion"] = .null
    old["metadata"]["managedFields"] = managers
    if state.object == old, ManagedFields.areEqual(managers, state.old["metadata"]["managedFields"]) {
      state.isNoOp = true
      state.object = state.old
    }
  }

  private static func updateManagedFields(_ write: WriteRequest, _ state: inout WriteState) async {
    guard let fields = write.fields else { return }
    let managers: Value
    if write.subresource.isEmpty || write.subresource == "status" {
      managers = await fields.recordUpdate(from: state.old, to: state.object)
    } else {
      // Only the kind's strategy knows which part of the object this subresource writes, so run it on a copy first.
      var taken = state.object
      prepareForUpdate(&taken, from: state.old, write)
      managers = await fields.recordUpdate(from: state.old, to: taken)
    }
    state.object["metadata"]["managedFields"] = managers
  }
}
