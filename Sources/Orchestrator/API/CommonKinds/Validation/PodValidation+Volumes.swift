import KubeAPI

/// The sources of volumes, in pods and in PersistentVolumes.
///
/// Of plug-ins for storage systems only the required fields are checked: their drivers judge the rest.
extension PodValidation {
  private static let hostPathTypes = [
    "", "BlockDevice", "CharDevice", "Directory", "DirectoryOrCreate", "File", "FileOrCreate", "Socket",
  ]

  private static let requiredFields = [
    "awsElasticBlockStore": "volumeID", "azureDisk": "diskName diskURI", "azureFile": "secretName shareName",
    "cephfs": "monitors", "cinder": "volumeID", "flexVolume": "driver", "gcePersistentDisk": "pdName",
    "gitRepo": "repository", "glusterfs": "endpoints path", "iscsi": "targetPortal iqn", "nfs": "server path",
    "persistentVolumeClaim": "claimName", "photonPersistentDisk": "pdID", "portworxVolume": "volumeID",
    "quobyte": "registry volume", "rbd": "monitors image", "scaleIO": "gateway system volumeName",
    "storageos": "volumeName", "vsphereVolume": "volumePath",
  ]

  /// - Returns: the names of all volumes.
  mutating func validateVolumes(_ volumes: Value, _ path: FieldPath) -> Set<String> {
    var names: Set<String> = []
    for (index, volume) in volumes.elements.enumerated() {
      let path = path.index(index)
      required(volume["name"], path.child("name"), rule: TextRule.label)
      if let name = volume["name"].string, !name.isEmpty, !names.insert(name).inserted {
        errors.append(.duplicate(path.child("name"), volume["name"]))
      }
      validate(sources: volume.members.filter { $0.key != "name" }, path)
    }
    return names
  }

  /// Checks the volumes that depend on the pod's name or service account, which a template doesn't have yet.
  mutating func validateVolumes(ofPod pod: Value, _ path: FieldPath) {
    let volumes: [Value] = pod["spec"]["volumes"].elements
    var created: Set<String> = []
    for (index, volume) in volumes.enumerated() where volume.has("ephemeral") {
      let name: String = "\(pod["metadata"]["name"].string ?? "")-\(volume["name"].string ?? "")"
      created.insert(name)
      check(volume["name"], path.index(index).child("name")) { _ in
        TextRule.subdomain(name).map { "PVC name \(quoted(name)): \($0)" }
      }
    }
    let hasAccount: Bool = !pod["spec"]["serviceAccountName"].isEmpty
    if created.isEmpty, hasAccount { return }
    for (volume, path) in items(.array(volumes), path) {
      named(volume["persistentVolumeClaim"]["claimName"], path.child("persistentVolumeClaim", "claimName")) {
        created.contains($0) ? ["must not reference a PVC that gets created for an ephemeral volume"] : []
      }
      for (source, path) in items(volume["projected"]["sources"], path.child("projected", "sources"))
      where !hasAccount && source.has("serviceAccountToken") {
        errors.append(
          .forbidden(path.child("serviceAccountToken"), "must not be specified when serviceAccountName is not set"))
      }
    }
  }

  /// - Parameter sources: of one volume, which must have exactly one.
  mutating func validate(sources: [Value.Object.Member], _ path: FieldPath) {
    guard let source = sources.first else { return errors.append(.required(path, "must specify a volume type")) }
    for extra in sources.dropFirst() {
      errors.append(.forbidden(path.child(extra.key), "may not specify more than 1 volume type"))
    }
    validateSource(source, path.child(source.key == "gcePersistentDisk" ? "persistentDisk" : source.key))
  }

  private mutating func validateSource(_ source: Value.Object.Member, _ path: FieldPath) {
    let value = source.value
    if let fields = Self.requiredFields[source.key] {
      require(fields.split(separator: " ").map(String.init), of: value, path)
    }
    switch source.key {
    case "emptyDir":
      if let size = value["sizeLimit"].quantity, size.isNegative {
        errors.append(.forbidden(path.child("sizeLimit"), "SizeLimit field must be a valid resource quantity"))
      }
    case "hostPath", "local":
      required(value["path"], path.child("path"), rule: TextRule.noBacksteps)
      supported(value["type"], Self.hostPathTypes, path.child("type"))
    case "configMap", "secret":
      require([source.key == "secret" ? "secretName" : "name"], of: value, path)
      validateMode(value["defaultMode"], path.child("defaultMode"))
      validateItems(value["items"], path.child("items"))
    case "downwardAPI":
      validateMode(value["defaultMode"], path.child("defaultMode"))
      validateDownward(value["items"], path)
    case "image":
      if isPod { require(["reference"], of: value, path) }
      supported(value["pullPolicy"], Self.pullPolicies, path.child("pullPolicy"), isRequired: true)
    case "projected": validateProjected(value, path)
    case "nfs": check(value["path"], path.child("path")) { $0.hasPrefix("/") ? [] : ["must be an absolute path"] }
    case "gitRepo": named(value["directory"], path.child("directory"), rule: TextRule.descendingPath)
    case "iscsi", "fc": inRange(value["lun"], 0...255, path.child("lun"))
    case "csi":
      errors += StorageDriver.problems(ofName: value["driver"], path.child("driver"))
      if let secret = value.find("nodePublishSecretRef"), !isStatic {
        required(secret["name"], path.child("nodePublishSecretRef", "name"), rule: TextRule.subdomain)
      }
    case "ephemeral":
      let (template, path) = (value["volumeClaimTemplate"], path.child("volumeClaimTemplate"))
      if template.isNull { return errors.append(.required(path)) }
      validate(claimTemplateMetadata: template["metadata"], path.child("metadata"))
      validate(volumeClaim: template["spec"], path.child("spec"))
    default: break
    }
  }

  private mutating func validateProjected(_ value: Value, _ path: FieldPath) {
    validateMode(value["defaultMode"], path.child("defaultMode"))
    var files: ProjectedFiles = ProjectedFiles(volume: path)
    for (index, source) in value["sources"].elements.enumerated() {
      let place = path.child("sources").index(index)
      if source.members.count > 1 {
        errors.append(.forbidden(place, "may not specify more than 1 volume type per source"))
      }
      for part in source.members {
        let partPath = place.child(part.key)
        switch part.key {
        case "configMap", "secret":
          require(["name"], of: part.value, partPath)
          validateItems(part.value["items"], partPath.child("items"))
        case "downwardAPI": validateDownward(part.value["items"], partPath)
        case "clusterTrustBundle": validate(trustBundle: part.value, partPath, &files)
        case "podCertificate": validate(podCertificate: part.value, partPath, &files)
        case "serviceAccountToken":
          validateLocalPath(part.value["path"], path.child("path"))
          let seconds = part.value["expirationSeconds"].integer ?? 3600
          if seconds < 600 || seconds > 1 << 32 {
            let bound = seconds < 600 ? "less than 10 minutes" : "larger than 2^32 seconds"
            errors.append(
              .invalid(partPath.child("expirationSeconds"), .integer(seconds), "may not specify a duration \(bound)"))
          }
        default: break
        }
        for item in part.value["items"].elements {
          guard let file = item["path"].string, !file.isEmpty, !files.paths.insert(file).inserted else { continue }
          let shown = part.key == "downwardAPI" ? item["path"] : part.value["name"].asText
          errors.append(.invalid(path, shown, "conflicting duplicate paths"))
        }
      }
    }
  }

  private mutating func validateMode(_ mode: Value, _ path: FieldPath) {
    guard let number = mode.integer, number < 0 || number > 0o777 else { return }
    errors.append(.invalid(path, mode, "must be a number between 0 and 0777 (octal), both inclusive"))
  }

  private mutating func validateItems(_ items: Value, _ path: FieldPath) {
    for (index, item) in items.elements.enumerated() {
      let path = path.index(index)
      if item["key"].isEmpty { errors.append(.required(path.child("key"))) }
      validateLocalPath(item["path"], path.child("path"))
      validateMode(item["mode"], path.child("mode"))
    }
  }

  /// Kubernetes has no index in these paths.
  private mutating func validateDownward(_ items: Value, _ path: FieldPath) {
    for item in items.elements {
      validateLocalPath(item["path"], path.child("path"))
      validateMode(item["mode"], path.child("mode"))
      let resource = item["resourceFieldRef"]
      if !item["fieldRef"].isNull {
        validateFieldReference(item["fieldRef"], Self.downwardFields, path.child("fieldRef"))
        if !resource.isNull {
          errors.append(.invalid(path, "resource", "fieldRef and resourceFieldRef can not be specified simultaneously"))
        }
      } else if resource.isNull {
        errors.append(.required(path, "one of fieldRef and resourceFieldRef is required"))
      } else if resource["containerName"].isEmpty {
        errors.append(.required(path.child("resourceFieldRef", "containerName")))
      } else {
        validateResourceField(resource, path.child("resourceFieldRef"))
      }
    }
  }

  /// Validates the path of a file in a volume. Names that begin with `..` are reserved for the node.
  mutating func validateLocalPath(_ value: Value, _ path: FieldPath) {
    required(value, path) { text in
      TextRule.descendingPath(text)
        + (text.utf8.starts(with: "..".utf8) && !text.hasPrefix("../") ? ["must not start with '..'"] : [])
    }
  }
}
