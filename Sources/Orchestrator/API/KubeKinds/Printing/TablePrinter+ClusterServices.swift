import CommonKinds
import KubeAPI
import KubeSchema

extension TablePrinter {
  // MARK: networking.k8s.io

  static let ingressClass = TablePrinter(columns: [
    .name, Column("Controller", description: "The controller for this class."),
    Column("Parameters", description: "The controller's parameters."), .age,
  ]) { object, now in
    let parameters = object["spec"]["parameters"]
    var text = "<none>"
    if let kind = parameters["kind"].string, let name = parameters["name"].string {
      text = kind + (parameters["apiGroup"].string.map { ".\($0)" } ?? "") + "/" + name
    }
    return [
      Cell.name(object), Cell.text(object["spec"]["controller"]), .string(text),
      Cell.age(object, now),
    ]
  }

  static let ingress = TablePrinter(columns: [
    .name, Column("Class", description: "The IngressClass."),
    Column("Hosts", description: "The host names routed to services."),
    Column("Address", description: "The Ingress's address."),
    Column("Ports", description: "The Ingress's ports."), .age,
  ]) { object, now in
    let hosts = object["spec"]["rules"].elements.compactMap { $0["host"].string }
      .filter { !$0.isEmpty }
    let shown = hosts.prefix(3).joined(separator: ",")
    let addresses = object["status"]["loadBalancer"]["ingress"].elements.compactMap {
      $0["ip"].string ?? $0["hostname"].string
    }
    return [
      Cell.name(object), Cell.text(object["spec"]["ingressClassName"], default: "<none>"),
      .string(
        hosts.isEmpty ? "*" : hosts.count > 3 ? "\(shown) + \(hosts.count - 3) more..." : shown),
      .string(addresses.joined(separator: ",")),
      object["spec"]["tls"].isEmpty ? "80" : "80, 443", Cell.age(object, now),
    ]
  }

  static let ipAddress = TablePrinter(columns: [
    .name, Column("ParentRef", description: "The object that owns the address."), .age,
  ]) { object, now in
    let parent = object["spec"]["parentRef"]
    var resource = parent["resource"].string ?? ""
    if let group = parent["group"].string, !group.isEmpty { resource += ".\(group)" }
    let place = [resource, parent["namespace"].string ?? "", parent["name"].string ?? ""]
    return [
      Cell.name(object),
      .string(parent.isNull ? "<none>" : place.filter { !$0.isEmpty }.joined(separator: "/")), Cell.age(object, now),
    ]
  }

  static let serviceCIDR = TablePrinter(columns: [
    .name, Column("CIDRs", description: "The address ranges."), .age,
  ]) { object, now in
    [Cell.name(object), .string(object["spec"]["cidrs"].strings.joined(separator: ",")), Cell.age(object, now)]
  }

  static let networkPolicy = TablePrinter(columns: [
    .name, Column("Pod-Selector", description: "The pods that the policy selects."), .age,
  ]) { object, now in
    [Cell.name(object), Cell.selector(object["spec"]["podSelector"]), Cell.age(object, now)]
  }

  // MARK: rbac.authorization.k8s.io

  static let roleBinding = TablePrinter(columns: [
    .name, Column("Role", description: "The granted role."), .age,
    Column("Users", isWide: true, description: "The users bound to the role."),
    Column("Groups", isWide: true, description: "The groups bound to the role."),
    Column("ServiceAccounts", isWide: true, description: "The service accounts bound to the role."),
  ]) { object, now in
    func subjects(_ kind: Value) -> Value {
      .string(
        object["subjects"].elements.filter { $0["kind"] == kind }.map { subject in
          let name = subject["name"].string ?? ""
          return kind == "ServiceAccount" ? "\(subject["namespace"].string ?? "")/\(name)" : name
        }.joined(separator: ", "))
    }
    let role = object["roleRef"]
    return [
      Cell.name(object), .string("\(role["kind"].string ?? "")/\(role["name"].string ?? "")"),
      Cell.age(object, now), subjects("User"), subjects("Group"), subjects("ServiceAccount"),
    ]
  }

  // MARK: Storage

  private static let unset = "<unset>"

  static let persistentVolumeClaim = TablePrinter(columns: [
    .name, Column("Status", description: "Pending, Bound or Lost."),
    Column("Volume", description: "The volume bound to the claim."),
    Column("Capacity", description: "The volume's capacity."),
    Column("Access Modes", description: "How the volume may be mounted."),
    Column("StorageClass", description: "The requested StorageClass."),
    Column("VolumeAttributesClass", description: "The requested VolumeAttributesClass."), .age,
    Column("VolumeMode", isWide: true, description: "Filesystem or Block."),
  ]) { object, now in
    let (spec, status) = (object["spec"], object["status"])
    let isBound = !spec["volumeName"].isEmpty
    let phase = object["metadata"]["deletionTimestamp"].isNull ? status["phase"] : "Terminating"
    return [
      Cell.name(object), Cell.text(phase), Cell.text(spec["volumeName"]),
      isBound ? Cell.text(status["capacity"]["storage"]) : "",
      .string(isBound ? AccessModes.abbreviated(status["accessModes"]) : ""),
      .string(VolumeClaimView(object).className),
      Cell.text(spec["volumeAttributesClassName"], default: unset), Cell.age(object, now),
      Cell.text(spec["volumeMode"], default: unset),
    ]
  }

  static let persistentVolume = TablePrinter(columns: [
    .name, Column("Capacity", description: "The volume's capacity."),
    Column("Access Modes", description: "How the volume may be mounted."),
    Column("Reclaim Policy", description: "What happens to the volume when its claim is deleted."),
    Column("Status", description: "Available, Bound, Released or Failed."),
    Column("Claim", description: "The claim bound to the volume."),
    Column("StorageClass", description: "The volume's StorageClass."),
    Column("VolumeAttributesClass", description: "The volume's attributes class."),
    Column("Reason", description: "The reason for the status."), .age,
    Column("VolumeMode", isWide: true, description: "Filesystem or Block."),
  ]) { object, now in
    let spec = object["spec"]
    let claim = spec["claimRef"]
    let phase =
      object["metadata"]["deletionTimestamp"].isNull ? object["status"]["phase"] : "Terminating"
    return [
      Cell.name(object), Cell.text(spec["capacity"]["storage"]),
      .string(AccessModes.abbreviated(spec["accessModes"])),
      Cell.text(spec["persistentVolumeReclaimPolicy"]), Cell.text(phase),
      .string(
        claim.isNull ? "" : "\(claim["namespace"].string ?? "")/\(claim["name"].string ?? "")"),
      .string(VolumeView(object).className),
      Cell.text(spec["volumeAttributesClassName"], default: unset),
      Cell.text(object["status"]["reason"]), Cell.age(object, now),
      Cell.text(spec["volumeMode"], default: unset),
    ]
  }

  static let storageClass = TablePrinter(columns: [
    .name, Column("Provisioner", description: "The provisioner of this class."),
    Column("ReclaimPolicy", description: "What happens to a volume when its claim is deleted."),
    Column("VolumeBindingMode", description: "When claims get their volumes."),
    Column("AllowVolumeExpansion", description: "Whether volumes may grow."), .age,
  ]) { object, now in
    let own = StorageClassView(object)
    return [
      .string(own.name + (own.isDefault ? " (default)" : "")),
      Cell.text(object["provisioner"]), Cell.text(object["reclaimPolicy"]),
      Cell.text(object["volumeBindingMode"]), .bool(object["allowVolumeExpansion"] == true),
      Cell.age(object, now),
    ]
  }
}
