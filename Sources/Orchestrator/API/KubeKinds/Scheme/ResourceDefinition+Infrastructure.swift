import CommonKinds
import KubeAPI
import KubeSchema

// What the cluster itself is told: how volumes get to nodes, how nodes run containers, which requests go first.

extension ResourceDefinition {
  // MARK: storage.k8s.io/v1

  private static let storageGroup = "storage.k8s.io"

  /// Stored for the drivers that make, attach and mount volumes.
  static let storageDrivers: [ResourceDefinition] = [
    ResourceDefinition(
      kind: kind(storageGroup, "CSIDriver"), plural: "csidrivers", isNamespaced: false,
      schema: schema("storage.v1.CSIDriver"), printer: .storageDriver, strategy: CommonStrategy.csiDriver
    ),
    ResourceDefinition(
      kind: kind(storageGroup, "CSINode"), plural: "csinodes", isNamespaced: false,
      schema: schema("storage.v1.CSINode"), printer: .storageNode, strategy: CommonStrategy.csiNode),
    ResourceDefinition(
      kind: kind(storageGroup, "CSIStorageCapacity"), plural: "csistoragecapacities",
      isNamespaced: true,
      schema: schema("storage.v1.CSIStorageCapacity"), printer: .storageCapacity,
      strategy: CommonStrategy.csiStorageCapacity),
    ResourceDefinition(
      kind: kind(storageGroup, "VolumeAttachment"), plural: "volumeattachments",
      isNamespaced: false,
      subresources: [status(kind(storageGroup, "VolumeAttachment"))],
      schema: schema("storage.v1.VolumeAttachment"),
      printer: .volumeAttachment, strategy: CommonStrategy.volumeAttachment),
    ResourceDefinition(
      kind: kind(storageGroup, "VolumeAttributesClass"), plural: "volumeattributesclasses", shortNames: ["vac"],
      isNamespaced: false, schema: schema("storage.v1.VolumeAttributesClass"), printer: .volumeAttributesClass,
      strategy: CommonStrategy.volumeAttributesClass),
  ]

  // MARK: resource.k8s.io/v1

  private static let deviceGroup = "resource.k8s.io"

  /// Stored for the schedulers and drivers that allocate devices.
  static let devices: [ResourceDefinition] = [
    ResourceDefinition(
      kind: kind(deviceGroup, "DeviceClass"), plural: "deviceclasses", isNamespaced: false,
      schema: schema("resource.v1.DeviceClass"), printer: .nameAndAge, strategy: CommonStrategy.deviceClass),
    ResourceDefinition(
      kind: kind(deviceGroup, "DeviceTaintRule"), plural: "devicetaintrules", isNamespaced: false,
      subresources: [status(kind(deviceGroup, "DeviceTaintRule"))], schema: schema("resource.v1.DeviceTaintRule"),
      printer: .deviceTaintRule, strategy: CommonStrategy.deviceTaintRule),
    ResourceDefinition(
      kind: kind(deviceGroup, "ResourceClaim"), plural: "resourceclaims", isNamespaced: true,
      subresources: [status(kind(deviceGroup, "ResourceClaim"))], schema: schema("resource.v1.ResourceClaim"),
      printer: .resourceClaim, strategy: CommonStrategy.resourceClaim),
    ResourceDefinition(
      kind: kind(deviceGroup, "ResourceClaimTemplate"), plural: "resourceclaimtemplates", isNamespaced: true,
      schema: schema("resource.v1.ResourceClaimTemplate"), printer: .nameAndAge,
      strategy: CommonStrategy.resourceClaimTemplate),
    ResourceDefinition(
      kind: kind(deviceGroup, "ResourceSlice"), plural: "resourceslices", isNamespaced: false,
      schema: schema("resource.v1.ResourceSlice"),
      selectableFields: [
        SelectableField("spec.nodeName"), SelectableField("spec.driver"),
        SelectableField("spec.pool.name", feature: .resourceSlicePoolSelector),
      ], printer: .resourceSlice,
      strategy: CommonStrategy.resourceSlice),
  ]

  // MARK: node.k8s.io/v1

  static let runtimeClass = ResourceDefinition(
    kind: kind("node.k8s.io", "RuntimeClass"), plural: "runtimeclasses", isNamespaced: false,
    schema: schema("node.v1.RuntimeClass"), printer: .runtimeClass, strategy: RuntimeClassStrategy()
  )

  // MARK: apiregistration.k8s.io/v1

  static let apiService = ResourceDefinition(
    kind: kind(APIServiceView.group, "APIService"), plural: "apiservices",
    categories: ["api-extensions"], isNamespaced: false,
    storagePrefix: "\(APIServiceView.group)/apiservices",
    subresources: [status(kind(APIServiceView.group, "APIService"))],
    schema: schema("apiregistration.v1.APIService"), printer: .apiService,
    strategy: APIServiceStrategy())

  // MARK: flowcontrol.apiserver.k8s.io/v1

  static let flowControl: [ResourceDefinition] = [
    ResourceDefinition(
      kind: kind(FlowControl.group, "FlowSchema"), plural: "flowschemas", isNamespaced: false,
      subresources: [status(kind(FlowControl.group, "FlowSchema"))],
      schema: schema("flowcontrol.v1.FlowSchema"),
      printer: .flowSchema, strategy: FlowSchemaStrategy()),
    ResourceDefinition(
      kind: kind(FlowControl.group, "PriorityLevelConfiguration"),
      plural: "prioritylevelconfigurations",
      isNamespaced: false,
      subresources: [status(kind(FlowControl.group, "PriorityLevelConfiguration"))],
      schema: schema("flowcontrol.v1.PriorityLevelConfiguration"), printer: .priorityLevel,
      strategy: PriorityLevelStrategy()),
  ]
}
