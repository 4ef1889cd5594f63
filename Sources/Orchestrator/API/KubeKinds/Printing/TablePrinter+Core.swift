import CommonKinds
import KubeAPI
import KubeSchema

extension TablePrinter {
  /// A built-in kind's table as a version of Kubernetes prints it.
  func at(_ version: KubernetesVersion, kind: String) -> TablePrinter {
    switch kind {
    case "ServiceAccount" where version.has(.serviceAccountsWithoutSecretsColumn): .nameAndAge
    case "Node" where version.has(.nodeArchitectureColumn):
      remarking(in: "Kernel-Version") { $0["status"]["nodeInfo"]["architecture"].string ?? "" }
    case "IngressClass" where version.has(.defaultIngressClassMark):
      remarking(in: "Name") {
        $0["metadata"]["annotations"]["ingressclass.kubernetes.io/is-default-class"] == "true" ? "default" : ""
      }
    case "StorageClass" where version.has(.effectiveDefaultStorageClassMark): markingEffectiveDefault
    case "CustomResourceDefinition" where version.has(.definitionDetailColumns): .definitionDetails
    default: self
    }
  }

  /// The table of StorageClasses, in whose lists only the class that new claims get is marked as the default.
  private var markingEffectiveDefault: TablePrinter {
    var printer: TablePrinter = self
    printer.forList = { objects in
      let effective: String? = StorageClassView.newest(objects.map(StorageClassView.init).filter(\.isDefault))?.name
      return TablePrinter(columns: columns) { object, now in
        let row: [Value] = cells(object, now)
        return AnyObjectView(object).name == effective ? row : [Cell.name(object)] + row.dropFirst()
      }
    }
    return printer
  }

  private static let definitionDetails: TablePrinter = TablePrinter(columns: [
    .name, Column("Scope", description: "Whether the objects have a namespace."),
    Column("Versions", description: "The versions that are served."),
    Column("Created At", type: "date", description: "When the object was created."),
    Column("Group", isWide: true, description: "The API group."),
    Column("Kind", isWide: true, description: "The kind of the objects."),
    Column("ShortNames", isWide: true, description: "The resource's short names."),
    Column("Established", type: "boolean", isWide: true, description: "Whether the resource is served."),
  ]) { object, _ in
    let spec: Value = object["spec"]
    let versions: [String] = spec["versions"].elements.filter { $0["served"] == true }.map {
      ($0["name"].string ?? "") + ($0["storage"] == true ? "(storage)" : "")
    }
    return [
      Cell.name(object), Cell.text(spec["scope"]), Value(versions.sorted().joined(separator: ",")),
      object["metadata"]["creationTimestamp"], Cell.text(spec["group"]), Cell.text(spec["names"]["kind"]),
      Value(spec["names"]["shortNames"].strings.joined(separator: ",")),
      Value(AnyObjectView(object).condition("Established")?["status"] == "True"),
    ]
  }

  /// The same table with a remark in parentheses behind the cells of one column, where the remark isn't empty.
  private func remarking(in name: String, _ remark: @escaping @Sendable (Value) -> String) -> TablePrinter {
    TablePrinter(columns: columns) { object, now in
      let text: String = remark(object)
      return zip(columns, cells(object, now)).map { column, cell in
        column.name == name && !text.isEmpty ? .string("\(cell.string ?? "") (\(text))") : cell
      }
    }
  }

  static let configMap = TablePrinter(columns: [
    .name, Column("Data", description: "The number of entries."), .age,
  ]) { object, now in
    [
      Cell.name(object),
      Value(object["data"].members.count + object["binaryData"].members.count),
      Cell.age(object, now),
    ]
  }

  static let secret = TablePrinter(columns: [
    .name, Column("Type", description: "What the secret is for."),
    Column("Data", description: "The number of entries."), .age,
  ]) { object, now in
    [
      Cell.name(object), Cell.text(object["type"]), Value(object["data"].members.count),
      Cell.age(object, now),
    ]
  }

  static let serviceAccount = TablePrinter(columns: [
    .name, Column("Secrets", type: "integer", description: "The number of secrets."), .age,
  ]) { object, now in
    [Cell.name(object), Value(object["secrets"].elements.count), Cell.age(object, now)]
  }

  static let namespace = TablePrinter(columns: [
    .name, Column("Status", description: "Active, or Terminating while it is being deleted."), .age,
  ]) { object, now in
    [Cell.name(object), Cell.text(object["status"]["phase"]), Cell.age(object, now)]
  }

  static let node = TablePrinter(columns: [
    .name,
    Column("Status", description: "Whether the node is ready and takes pods."),
    Column("Roles", description: "From the labels node-role.kubernetes.io/ROLE."),
    .age,
    Column("Version", description: "The version of the node's agent."),
    Column("Internal-IP", isWide: true, description: "The node's address inside the cluster."),
    Column("External-IP", isWide: true, description: "The node's address outside the cluster."),
    Column("OS-Image", isWide: true, description: "The node's operating system."),
    Column("Kernel-Version", isWide: true, description: "The node's kernel."),
    Column("Container-Runtime", isWide: true, description: "The node's container runtime."),
  ]) { node, now in
    let ready = node["status"]["conditions"].elements.first { $0["type"] == "Ready" }
    var status = ready.map { $0["status"] == "True" ? "Ready" : "NotReady" } ?? "Unknown"
    if node["spec"]["unschedulable"] == true { status += ",SchedulingDisabled" }
    var roles: Set<String> = []
    let prefix = "node-role.kubernetes.io/"
    for label in node["metadata"]["labels"].members {
      if label.key.hasPrefix(prefix), label.key.utf8.count > prefix.utf8.count {
        roles.insert(String(label.key.dropFirst(prefix.count)))
      } else if label.key == "kubernetes.io/role", let role = label.value.string, !role.isEmpty {
        roles.insert(role)
      }
    }
    func address(_ type: Value) -> Value {
      let match = node["status"]["addresses"].elements.first { $0["type"] == type }
      return Cell.text(match?["address"] ?? .null, default: "<none>")
    }
    let info = node["status"]["nodeInfo"]
    return [
      Cell.name(node), .string(status),
      .string(roles.isEmpty ? "<none>" : roles.sorted().joined(separator: ",")),
      Cell.age(node, now), Cell.text(info["kubeletVersion"]), address("InternalIP"),
      address("ExternalIP"), Cell.text(info["osImage"], default: "<unknown>"),
      Cell.text(info["kernelVersion"], default: "<unknown>"),
      Cell.text(info["containerRuntimeVersion"], default: "<unknown>"),
    ]
  }

  static let event = eventPrinter(
    message: "message", object: "involvedObject", component: "reportingComponent", source: "source",
    first: "firstTimestamp", last: "lastTimestamp", count: "count")
  static let regardingEvent = eventPrinter(
    message: "note", object: "regarding", component: "reportingController",
    source: "deprecatedSource", first: "deprecatedFirstTimestamp",
    last: "deprecatedLastTimestamp", count: "deprecatedCount")

  private static func eventPrinter(
    message: String, object: String, component: String, source: String, first: String, last: String,
    count: String
  ) -> TablePrinter {
    TablePrinter(columns: [
      Column("Last Seen", description: "Time since the last occurrence."),
      Column("Type", description: "Normal or Warning."),
      Column("Reason", description: "A short reason for the event."),
      Column("Object", description: "The object involved."),
      Column("Subobject", isWide: true, description: "The part of the object."),
      Column("Source", isWide: true, description: "The reporting component."),
      Column("Message", description: "What happened."),
      Column("First Seen", isWide: true, description: "Time since the first occurrence."),
      Column("Count", isWide: true, description: "Number of occurrences."),
      Column("Name", format: "name", isWide: true, description: "The event's own name."),
    ]) { event, now in
      let firstTime = event[first].isNull ? event["eventTime"] : event[first]
      var lastTime = event[last].isNull ? firstTime : event[last]
      var times = event[count].integer ?? 0
      if !event["series"].isNull {
        if !event["series"]["lastObservedTime"].isNull {
          lastTime = event["series"]["lastObservedTime"]
        }
        times = event["series"]["count"].integer ?? times
      } else if times == 0 {
        times = 1
      }
      let regarding = event[object]
      var reporter = [event[source]["component"], event[source]["host"]].compactMap(\.string)
        .filter { !$0.isEmpty }
      if reporter.isEmpty {
        reporter = [event[component], event["reportingInstance"]].compactMap(\.string)
          .filter { !$0.isEmpty }
      }
      let name = regarding["name"].string ?? ""
      let kind = (regarding["kind"].string ?? "").lowercased()
      return [
        Cell.since(lastTime, now), Cell.text(event["type"]), Cell.text(event["reason"]),
        .string(name.isEmpty ? kind : "\(kind)/\(name)"), Cell.text(regarding["fieldPath"]),
        .string(reporter.joined(separator: ", ")),
        .string((event[message].string ?? "").trimmedOfSpace), Cell.since(firstTime, now),
        .integer(times), Cell.name(event),
      ]
    }
  }

  static let lease = TablePrinter(columns: [
    .name, Column("Holder", description: "Who holds the lease."), .age,
  ]) { object, now in
    [Cell.name(object), Cell.text(object["spec"]["holderIdentity"]), Cell.age(object, now)]
  }

  static let priorityClass = TablePrinter(columns: [
    .name, Column("Value", type: "integer", description: "The priority; higher ones go first."),
    Column(
      "Global-Default", type: "boolean", description: "Whether pods without a class get this one."),
    .age, Column("PreemptionPolicy", description: "Whether pods of the class evict others."),
  ]) { object, now in
    [
      Cell.name(object), Cell.number(object["value"]), .bool(object["globalDefault"].bool ?? false),
      Cell.age(object, now), Cell.text(object["preemptionPolicy"]),
    ]
  }
}
