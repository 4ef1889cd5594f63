/// A field, kind or behaviour that is newer than the oldest version served, named after Kubernetes' feature gate.
///
/// This file is the one place that knows what arrives in which version.
public struct Feature: Sendable {
  /// The first version in which the gate is on by default.
  public let since: KubernetesVersion

  public static let imageVolume: Feature = Feature(since: .v135)
  public static let containerRestartRules: Feature = Feature(since: .v135)
  public static let envFiles: Feature = Feature(since: .v135)
  public static let hostnameOverride: Feature = Feature(since: .v135)
  public static let podTopologyLabelsAdmission: Feature = Feature(since: .v135)
  public static let kubeletEnsureSecretPulledImages: Feature = Feature(since: .v135)
  public static let kubeletCrashLoopBackOffMax: Feature = Feature(since: .v135)
  public static let deploymentReplicaSetTerminatingReplicas: Feature = Feature(since: .v135)
  public static let hpaConfigurableTolerance: Feature = Feature(since: .v135)
  public static let nominatedNodeNameForExpectation: Feature = Feature(since: .v135)
  public static let clearingNominatedNodeNameAfterBinding: Feature = Feature(since: .v135)
  public static let csiServiceAccountTokenSecrets: Feature = Feature(since: .v135)
  public static let mutableCSINodeAllocatableCount: Feature = Feature(since: .v135)
  public static let authorizePodWebsocketUpgradeCreatePermission: Feature = Feature(since: .v135)
  public static let structuredAuthenticationConfigurationJWKSMetrics: Feature = Feature(since: .v135)
  public static let userNamespacesPodSecurityStandards: Feature = Feature(since: .v135)

  public static let restartAllContainersOnContainerExits: Feature = Feature(since: .v136)
  public static let inPlacePodLevelResourcesVerticalScaling: Feature = Feature(since: .v136)
  public static let inPlacePodVerticalScalingInitContainers: Feature = Feature(since: .v136)
  public static let nodeDeclaredFeatures: Feature = Feature(since: .v136)
  public static let resourceHealthStatus: Feature = Feature(since: .v136)
  public static let resourceHealthStatusMessage: Feature = Feature(since: .v136)
  public static let extendWebSocketsToKubelet: Feature = Feature(since: .v136)
  public static let mutablePodResourcesForSuspendedJobs: Feature = Feature(since: .v136)
  public static let mutableSchedulingDirectivesForSuspendedJobs: Feature = Feature(since: .v136)
  public static let mutatingAdmissionPolicy: Feature = Feature(since: .v136)
  public static let constrainedImpersonation: Feature = Feature(since: .v136)
  public static let relaxedServiceNameValidation: Feature = Feature(since: .v136)
  public static let strictIPCIDRValidation: Feature = Feature(since: .v136)
  public static let crdObservedGenerationTracking: Feature = Feature(since: .v136)
  public static let serviceCIDRStatusFieldWiping: Feature = Feature(since: .v136)
  public static let componentFlagz: Feature = Feature(since: .v136)
  public static let componentStatusz: Feature = Feature(since: .v136)
  public static let draExtendedResource: Feature = Feature(since: .v136)
  public static let draDeviceTaints: Feature = Feature(since: .v136)
  public static let draResourceClaimGranularStatusAuthorization: Feature = Feature(since: .v136)
  public static let draConsumableCapacity: Feature = Feature(since: .v136)
  public static let draPartitionableDevices: Feature = Feature(since: .v136)
  public static let draDeviceBindingConditions: Feature = Feature(since: .v136)

  public static let clusterTrustBundle: Feature = Feature(since: .v137)
  public static let clusterTrustBundleProjection: Feature = Feature(since: .v137)
  public static let podCertificateRequest: Feature = Feature(since: .v137)
  public static let kubeletInUserNamespace: Feature = Feature(since: .v137)
  public static let hugepageAwareEviction: Feature = Feature(since: .v137)
  public static let podLevelResourcesFixDefaulting: Feature = Feature(since: .v137)
  public static let podLevelResourcesFixKubeletQOSClass: Feature = Feature(since: .v137)
  public static let storageVersionMigrator: Feature = Feature(since: .v137)
  public static let manifestBasedAdmissionControlConfig: Feature = Feature(since: .v137)
  public static let excludeAdmissionWebhookVirtualResources: Feature = Feature(since: .v137)
  public static let allowUnsafeMalformedObjectDeletion: Feature = Feature(since: .v137)
  public static let watchListCompression: Feature = Feature(since: .v137)
  public static let hpaScaleToZero: Feature = Feature(since: .v137)
  public static let hpaGeneration: Feature = Feature(since: .v137)
  public static let hpaOptimizedSelectorStore: Feature = Feature(since: .v137)
  public static let staleControllerConsistencyHPA: Feature = Feature(since: .v137)
  public static let maxUnavailableStatefulSet: Feature = Feature(since: .v137)
  public static let persistentVolumeClaimUnusedSinceTime: Feature = Feature(since: .v137)
  public static let draDeviceTaintRules: Feature = Feature(since: .v137)
  public static let volumeLimitScaling: Feature = Feature(since: .v137)
  public static let storageCapacityScoring: Feature = Feature(since: .v137)
  public static let nodeControllerLeaseCircuitBreaker: Feature = Feature(since: .v137)
  public static let memoryQoS: Feature = Feature(since: .v137)
  public static let podsAPI: Feature = Feature(since: .v137)
  public static let seLinuxMount: Feature = Feature(since: .v137)

  // Changes that came without a gate.
  public static let eventsGroupInStandardRoles: Feature = Feature(since: .v135)
  public static let preferCloseDeprecation: Feature = Feature(since: .v135)
  public static let serviceAccountsWithoutSecretsColumn: Feature = Feature(since: .v135)
  public static let draPrioritizedListScoring: Feature = Feature(since: .v135)
  public static let balanceImprovementScoring: Feature = Feature(since: .v136)
  public static let externalIPsDeprecation: Feature = Feature(since: .v136)
  public static let defaultIngressClassMark: Feature = Feature(since: .v136)
  public static let nodeArchitectureColumn: Feature = Feature(since: .v136)
  public static let podResizeAdmission: Feature = Feature(since: .v136)
  public static let mutatingPolicyBetaDeprecation: Feature = Feature(since: .v137)
  public static let allPolicyFailuresAudited: Feature = Feature(since: .v137)
  public static let boundedNameCost: Feature = Feature(since: .v137)
  public static let exactUnorderedListEquality: Feature = Feature(since: .v137)
  public static let onDeleteCurrentRevision: Feature = Feature(since: .v137)
  public static let cronJobAdoption: Feature = Feature(since: .v137)
  public static let resourceMetricsV1: Feature = Feature(since: .v137)
  public static let definitionDetailColumns: Feature = Feature(since: .v137)
  public static let resourceSlicePoolSelector: Feature = Feature(since: .v137)
  public static let sandboxConditionMessage: Feature = Feature(since: .v137)
  public static let pullSecretWarningAfterFailure: Feature = Feature(since: .v137)
  public static let sidecarStorageLimits: Feature = Feature(since: .v137)
  public static let decimalStorageCapacity: Feature = Feature(since: .v137)
  public static let effectiveDefaultStorageClassMark: Feature = Feature(since: .v137)
  public static let preemptionPlacementMessage: Feature = Feature(since: .v137)
  public static let podStatusKeepsClaims: Feature = Feature(since: .v137)
  public static let evictionForbiddenCauses: Feature = Feature(since: .v137)
  public static let bindingValidation: Feature = Feature(since: .v137)
  public static let capacityRangeValidation: Feature = Feature(since: .v137)
  public static let templateImageReferenceValidation: Feature = Feature(since: .v137)
  public static let sysAdminEscalationRatcheting: Feature = Feature(since: .v137)
  public static let tcpTuningSafeSysctls: Feature = Feature(since: .v137)
}

extension Feature {
  /// The kinds and fields that each feature adds, by their names in the schema. In versions before the feature, a kind
  /// isn't served and a field is dropped from writes. Entries without a feature are off by default in every version.
  ///
  /// Two gated fields are kept in every version: a StatefulSet's `maxUnavailable`, on which the controller acts, and a
  /// device request's `tolerations`, as in kube-apiserver 1.34.
  public static let api: [(feature: Feature?, package: String, names: String)] = [
    (imageVolume, "core.v1", "Volume.image"),
    (containerRestartRules, "core.v1", "Container.restartPolicy Container.restartPolicyRules"),
    (containerRestartRules, "core.v1", "EphemeralContainer.restartPolicyRules"),
    (envFiles, "core.v1", "EnvVarSource.fileKeyRef"),
    (hostnameOverride, "core.v1", "PodSpec.hostnameOverride"),
    (deploymentReplicaSetTerminatingReplicas, "apps.v1", "DeploymentStatus.terminatingReplicas"),
    (deploymentReplicaSetTerminatingReplicas, "apps.v1", "ReplicaSetStatus.terminatingReplicas"),
    (hpaConfigurableTolerance, "autoscaling.v2", "HPAScalingRules.tolerance"),
    (csiServiceAccountTokenSecrets, "storage.v1", "CSIDriverSpec.serviceAccountTokenInSecrets"),
    (mutableCSINodeAllocatableCount, "storage.v1", "CSIDriverSpec.nodeAllocatableUpdatePeriodSeconds"),
    (mutableCSINodeAllocatableCount, "storage.v1", "VolumeError.errorCode"),

    (mutatingAdmissionPolicy, "admissionregistration.v1", "MutatingAdmissionPolicy MutatingAdmissionPolicyBinding"),
    (inPlacePodLevelResourcesVerticalScaling, "core.v1", "PodStatus.allocatedResources PodStatus.resources"),
    (nodeDeclaredFeatures, "core.v1", "NodeStatus.declaredFeatures"),
    (resourceHealthStatus, "core.v1", "ContainerStatus.allocatedResourcesStatus"),
    (resourceHealthStatusMessage, "core.v1", "ResourceHealth.message"),
    (crdObservedGenerationTracking, "apiextensions.v1", "CustomResourceDefinitionStatus.observedGeneration"),
    (crdObservedGenerationTracking, "apiextensions.v1", "CustomResourceDefinitionCondition.observedGeneration"),
    (draExtendedResource, "resource.v1", "DeviceClassSpec.extendedResourceName"),
    (draExtendedResource, "core.v1", "PodStatus.extendedResourceClaimStatus"),
    (draDeviceTaints, "resource.v1", "Device.taints"),
    (draConsumableCapacity, "resource.v1", "Device.allowMultipleAllocations DeviceCapacity.requestPolicy"),
    (draConsumableCapacity, "resource.v1", "ExactDeviceRequest.capacity DeviceSubRequest.capacity"),
    (draConsumableCapacity, "resource.v1", "DeviceConstraint.distinctAttribute AllocatedDeviceStatus.shareID"),
    (draConsumableCapacity, "resource.v1", "DeviceRequestAllocationResult.shareID"),
    (draConsumableCapacity, "resource.v1", "DeviceRequestAllocationResult.consumedCapacity"),
    (draPartitionableDevices, "resource.v1", "ResourceSliceSpec.sharedCounters Device.consumesCounters"),
    (draPartitionableDevices, "resource.v1", "ResourceSliceSpec.perDeviceNodeSelection"),
    (draPartitionableDevices, "resource.v1", "Device.nodeName Device.nodeSelector Device.allNodes"),
    (draDeviceBindingConditions, "resource.v1", "Device.bindsToNode"),
    (draDeviceBindingConditions, "resource.v1", "Device.bindingConditions Device.bindingFailureConditions"),

    (clusterTrustBundle, "certificates.v1", "ClusterTrustBundle"),
    (clusterTrustBundleProjection, "core.v1", "VolumeProjection.clusterTrustBundle"),
    (podCertificateRequest, "certificates.v1", "PodCertificateRequest"),
    (podCertificateRequest, "core.v1", "VolumeProjection.podCertificate PodCertificateProjection.userAnnotations"),
    (kubeletInUserNamespace, "core.v1", "NodeSystemInfo.runningInUserNamespace"),
    (storageVersionMigrator, "storagemigration.v1", "StorageVersionMigration"),
    (resourceMetricsV1, "metrics.v1", "NodeMetrics PodMetrics"),
    (hpaGeneration, "autoscaling.v2", "HorizontalPodAutoscalerCondition.observedGeneration"),
    (draDeviceTaintRules, "resource.v1", "DeviceTaintRule"),
    (volumeLimitScaling, "storage.v1", "CSIDriverSpec.preventPodSchedulingIfMissing"),

    (nil, "authentication.v1", "TokenRequestSpec.attestations"),
    (nil, "batch.v1", "JobSpec.scheduling"),
    (nil, "coordination.v1", "LeaseSpec.strategy LeaseSpec.preferredHolder"),
    (nil, "core.v1", "Lifecycle.stopSignal PodSpec.workloadRef PodSpec.schedulingGroup"),
    (nil, "core.v1", "PodSpec.evictionResponders NodeSpec.podPreemptionPolicy GRPCAction.mode HTTPGetAction.protocol"),
    (nil, "core.v1", "EmptyDirVolumeSource.mode VolumeMount.bindMountOptions VolumeMountStatus.volumeStatus"),
    (nil, "core.v1", "ConfigMapVolumeSource.defaultUser SecretVolumeSource.defaultUser KeyToPath.user"),
    (nil, "core.v1", "DownwardAPIVolumeSource.defaultUser DownwardAPIVolumeFile.user"),
    (nil, "core.v1", "ProjectedVolumeSource.defaultUser ServiceAccountTokenProjection.user"),
    (nil, "core.v1", "ClusterTrustBundleProjection.user PodCertificateProjection.user"),
    (nil, "core.v1", "PodStatus.volumeHealth PersistentVolumeClaimStatus.healthStatus"),
    (nil, "core.v1", "PodStatus.nodeAllocatableResourceClaimStatuses NodeAllocatableResourceClaimStatus.resources"),
    (nil, "core.v1", "NodeAllocatableResourceClaimStatus.mapping NodeAllocatableResourceClaimStatus.overhead"),
    (nil, "meta.v1", "ListMeta.shardInfo"),
    (nil, "resource.v1", "DeviceAttribute.bools DeviceAttribute.ints DeviceAttribute.strings DeviceAttribute.versions"),
    (nil, "resource.v1", "Device.nodeAllocatableResourceMappings Device.nodeAllocatableResources"),
    (nil, "resource.v1", "ExactDeviceRequest.derivedAttributes DeviceSubRequest.derivedAttributes"),
    (nil, "resource.v1", "ResourceSliceSpec.skipNodeOperations DeviceRequestAllocationResult.skipNodeOperations"),
    (nil, "resource.v1", "ResourceSliceSpec.partitionTypeAttribute DeviceCounterConsumption.compatibilityGroups"),
    (nil, "storage.v1", "CSINode.status"),
  ]

  /// The kinds and fields that are off in a version, as `core.v1.Volume.image`.
  public static func gatedNames(in version: KubernetesVersion) -> Set<String> {
    let rows = api.filter { $0.feature.map(version.has) != true }
    return Set(rows.flatMap { row in row.names.split(separator: " ").map { "\(row.package).\($0)" } })
  }
}
