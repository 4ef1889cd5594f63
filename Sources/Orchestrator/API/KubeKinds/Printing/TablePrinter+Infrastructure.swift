import KubeAPI
import KubeSchema

extension TablePrinter {
  static let podTemplate = TablePrinter(columns: [
    .name, Column("Containers", description: "The names of the containers."),
    Column("Images", description: "The images of the containers."),
    Column("Pod Labels", description: "The labels that the pods get."),
  ]) { object, _ in
    let template = object["template"]
    return [
      Cell.name(object), Cell.containers(template["spec"]), Cell.images(template["spec"]),
      Cell.labels(template["metadata"]["labels"]),
    ]
  }

  static let runtimeClass = TablePrinter(columns: [
    .name, Column("Handler", description: "The runtime handler's name."), .age,
  ]) { object, now in
    [Cell.name(object), Cell.text(object["handler"]), Cell.age(object, now)]
  }

  static let componentStatus = TablePrinter(columns: [
    .name, Column("Status", description: "Whether the component works."),
    Column("Message", description: "The health check's message."),
    Column("Error", description: "The health check's error."),
  ]) { object, _ in
    let healthy = object["conditions"].elements.first { $0["type"] == "Healthy" }
    let status = healthy.map { $0["status"] == "True" ? "Healthy" : "Unhealthy" } ?? "Unknown"
    return [
      Cell.name(object), .string(status), Cell.text(healthy?["message"] ?? .null),
      Cell.text(healthy?["error"] ?? .null),
    ]
  }

  static let apiService = TablePrinter(columns: [
    .name, Column("Service", description: "The Service that answers, or Local for this server."),
    Column("Available", description: "Whether the API is available."), .age,
  ]) { object, now in
    let service = object["spec"]["service"]
    let condition = AnyObjectView(object).condition("Available")
    let status = condition?["status"].string ?? "Unknown"
    let reason = condition?["reason"].string ?? ""
    return [
      Cell.name(object),
      service.isNull
        ? "Local" : "\(service["namespace"].string ?? "")/\(service["name"].string ?? "")",
      .string(status == "True" || reason.isEmpty ? status : "\(status) (\(reason))"),
      Cell.age(object, now),
    ]
  }

  // MARK: storage.k8s.io

  static let storageDriver = TablePrinter(columns: [
    .name,
    Column(
      "AttachRequired", type: "boolean",
      description: "Whether volumes are attached before they are mounted."),
    Column(
      "PodInfoOnMount", type: "boolean", description: "Whether the driver gets pod information."),
    Column(
      "StorageCapacity", type: "boolean", description: "Whether the driver reports capacity."),
    Column("TokenRequests", description: "The audiences of the requested tokens."),
    Column(
      "RequiresRepublish", type: "boolean",
      description: "Whether volumes are republished periodically."),
    Column("Modes", description: "Supported volume lifecycle modes."), .age,
  ]) { object, now in
    let spec = object["spec"]
    let audiences = spec["tokenRequests"].elements.map { $0["audience"].string ?? "" }
    let modes = spec["volumeLifecycleModes"].strings
    return [
      Cell.name(object), .bool(spec["attachRequired"] != false),
      .bool(spec["podInfoOnMount"] == true),
      .bool(spec["storageCapacity"] == true),
      spec["tokenRequests"].isNull ? "<unset>" : .string(audiences.joined(separator: ",")),
      .bool(spec["requiresRepublish"] == true),
      .string(modes.isEmpty ? "<none>" : modes.joined(separator: ",")),
      Cell.age(object, now),
    ]
  }

  static let storageNode = TablePrinter(columns: [
    .name, Column("Drivers", type: "integer", description: "How many drivers the node has."), .age,
  ]) { object, now in
    [Cell.name(object), Value(object["spec"]["drivers"].elements.count), Cell.age(object, now)]
  }

  static let storageCapacity = TablePrinter(columns: [
    .name, Column("StorageClassName", description: "The StorageClass."),
    Column("Capacity", description: "The available capacity."),
  ]) { object, _ in
    [
      Cell.name(object), Cell.text(object["storageClassName"]),
      Cell.text(object["capacity"], default: "<unset>"),
    ]
  }

  static let volumeAttachment = TablePrinter(columns: [
    .name, Column("Attacher", format: "name", description: "The driver that attaches the volume."),
    Column("PV", description: "The volume."), Column("Node", description: "The node to attach to."),
    Column("Attached", type: "boolean", description: "Whether the volume is attached."), .age,
  ]) { object, now in
    let spec = object["spec"]
    return [
      Cell.name(object), Cell.text(spec["attacher"]),
      Cell.text(spec["source"]["persistentVolumeName"]),
      Cell.text(spec["nodeName"]), .bool(object["status"]["attached"] == true),
      Cell.age(object, now),
    ]
  }

  static let volumeAttributesClass = TablePrinter(columns: [
    .name, Column("DriverName", description: "The CSI driver's name."), .age,
  ]) { object, now in
    [Cell.name(object), Cell.text(object["driverName"]), Cell.age(object, now)]
  }

  // MARK: resource.k8s.io

  static let nameAndAge = TablePrinter(columns: [.name, .age]) { [Cell.name($0), Cell.age($0, $1)] }

  static let resourceClaim = TablePrinter(columns: [
    .name, Column("State", description: "Whether the claim is allocated and reserved."), .age,
  ]) { object, now in
    let status = object["status"]
    var states = object["metadata"]["deletionTimestamp"].isNull ? [] : ["deleted"]
    if !status["allocation"].isNull {
      states += status["reservedFor"].isEmpty ? ["allocated"] : ["allocated", "reserved"]
    }
    return [
      Cell.name(object), states.isEmpty ? "pending" : .string(states.joined(separator: ",")), Cell.age(object, now),
    ]
  }

  static let deviceTaintRule: TablePrinter = TablePrinter(columns: [
    .name, Column("Key", description: "The taint's key."), Column("Value", description: "The taint's value."),
    Column("Effect", description: "What the taint does to claims that don't tolerate it."),
    Column("TimeAdded", description: "Time since the taint was added, or got its effect."), .age,
  ]) { object, now in
    let taint: Value = DeviceTaintRuleView(object).taint
    return [
      Cell.name(object), Cell.text(taint["key"]), Cell.text(taint["value"]), Cell.text(taint["effect"]),
      taint.has("timeAdded") ? Cell.since(taint["timeAdded"], now) : "", Cell.age(object, now),
    ]
  }

  static let resourceSlice = TablePrinter(columns: [
    .name, Column("Node", description: "The node that has the devices."),
    Column("Driver", description: "The driver that offers the devices."),
    Column("Pool", description: "The device pool."), .age,
  ]) { object, now in
    let spec = object["spec"]
    return [
      Cell.name(object), Cell.text(spec["nodeName"]), Cell.text(spec["driver"]), Cell.text(spec["pool"]["name"]),
      Cell.age(object, now),
    ]
  }

  // MARK: flowcontrol.apiserver.k8s.io

  static let flowSchema = TablePrinter(columns: [
    .name, Column("PriorityLevel", description: "The priority level of matching requests."),
    Column(
      "MatchingPrecedence", type: "integer",
      description: "The matching schema with the lowest value wins."),
    Column("DistinguisherMethod", description: "How requests are divided into flows."), .age,
    Column("MissingPL", description: "Whether the priority level is missing."),
  ]) { object, now in
    let spec = object["spec"]
    let dangling = AnyObjectView(object).condition("Dangling")?["status"] ?? .null
    return [
      Cell.name(object), Cell.text(spec["priorityLevelConfiguration"]["name"]),
      Cell.number(spec["matchingPrecedence"]),
      Cell.text(spec["distinguisherMethod"]["type"], default: "<none>"),
      Cell.age(object, now), Cell.text(dangling, default: "?"),
    ]
  }

  static let priorityLevel = TablePrinter(columns: [
    .name, Column("Type", description: "Limited or Exempt."),
    Column("NominalConcurrencyShares", description: "The level's share of the concurrency limit."),
    Column("Queues", description: "The number of queues."),
    Column("HandSize", description: "The number of queues per flow."),
    Column("QueueLengthLimit", description: "Maximum requests per queue."), .age,
  ]) { object, now in
    let limited = object["spec"]["limited"]
    let queuing = limited["limitResponse"]["queuing"]
    func cell(_ value: Value) -> Value { value.isNull ? "<none>" : value }
    return [
      Cell.name(object), Cell.text(object["spec"]["type"]),
      cell(limited["nominalConcurrencyShares"]),
      cell(queuing["queues"]), cell(queuing["handSize"]), cell(queuing["queueLengthLimit"]),
      Cell.age(object, now),
    ]
  }
}
