import KubeAPI

/// What the delete dialog says about the way back, for one object in this cluster. Pure.
struct DeletionNotice {
  private static let podFiles: String = "Files in its pods’ containers, emptyDir and ephemeral volumes are lost."
  /// What `martlet undelete` can't give back, by built-in kind.
  private static let losses: [String: String] = [
    "Pod": "Files in its containers, emptyDir and ephemeral volumes are lost.",
    "Service": "It then gets a new cluster IP and new node ports, unless you had chosen them.",
    "ServiceAccount": "Its present tokens stay invalid.",
    "Node": "Its pods are deleted, and only their controllers replace them.",
    "PersistentVolumeClaim": "If a StatefulSet makes a new claim of this name, that one must be deleted first.",
    "Job": "It then runs again. \(podFiles)", "Namespace": podFiles, "Deployment": podFiles, "StatefulSet": podFiles,
    "DaemonSet": podFiles, "ReplicaSet": podFiles, "CronJob": podFiles,
  ]

  /// For an object of an aggregated API server.
  static let foreign: Value = ["text": "This cannot be undone: another API server stores it."]

  let object: Value
  /// Nil for an API server that doesn't run under `martlet up`.
  let archive: MachineArchive?
  let state: MachineArchive.State
  /// One for each volume that the deletion releases.
  let outlooks: [DataOutlook]

  /// Empty in a group with a dot, where a custom resource may have the name of a built-in kind.
  private var builtInKind: String {
    GroupVersionKind(of: object).flatMap { $0.group.contains(".") ? nil : $0.kind } ?? ""
  }

  /// Has `text`, `notes` about the volumes, and a `command` with its `hint` if one brings the object back.
  var value: Value {
    let view: AnyObjectView = AnyObjectView(object)
    var notice: Value = ["notes": .array(notes)]
    var text: String = "This cannot be undone without a backup: the cluster keeps no archive of changes."
    if state == .failing {
      text = "The archive of changes is failing, so ‘martlet undelete’ may not be able to bring it back."
    } else if let archive, state == .working {
      let time: String = Self.text(of: archive.retention)
      // A copy without an owner would run beside the one that the controller makes.
      if view.controller != nil, !["PersistentVolumeClaim", "Secret"].contains(builtInKind) {
        text = "The archive keeps its manifest for up to \(time)."
      } else {
        text = "For up to \(time), ‘martlet undelete’ can bring it back."
        let reference: Value = [
          "apiVersion": object["apiVersion"], "kind": object["kind"], "namespace": Value(view.namespace),
          "name": Value(view.name),
        ]
        let again: String =
          object["kind"] == "CustomResourceDefinition" ? ", and again if kubectl doesn’t know the kind yet" : ""
        notice["command"] = Value(archive.undelete(reference))
        notice["hint"] = Value(
          "To bring it back, run this on \(archive.machine), as the owner of the data directory\(again):")
      }
    }
    if notice.has("command") || builtInKind == "Pod", let loss = Self.losses[builtInKind] { text += " " + loss }
    notice["text"] = Value(text)
    return notice
  }

  private var notes: [Value] {
    let times: [Duration] = outlooks.compactMap { if case .trash(let time) = $0 { time } else { nil } }
    let trash: String =
      "stays in its node’s trash for \(Self.text(of: times.min() ?? .zero)). On a nearly full disk it is erased "
      + "earlier, or at once."
    let groups: [(count: Int, tone: String, fate: String)] = [
      (outlooks.count { $0 == .erased }, "bad", "is erased. Nothing in the cluster brings it back."),
      (outlooks.count { $0 == .unknown }, "warn", "may be erased: the API server can’t find out."),
      (times.count, "info", trash), (outlooks.count { $0 == .retained }, "info", "stays where it is."),
    ]
    if outlooks.isEmpty, builtInKind == "StatefulSet", !object["spec"]["volumeClaimTemplates"].isEmpty,
      object["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"] != "Delete"
    {
      return [["tone": "info", "text": "Its claims and their data stay."]]
    }
    return groups.filter { $0.count > 0 }.map { group -> Value in
      let volumes: String = group.count == 1 ? "1 volume" : "\(group.count) volumes"
      let data: String = builtInKind.hasPrefix("PersistentVolume") ? "Its data" : "The data of \(volumes)"
      return ["tone": Value(group.tone), "text": Value("\(data) \(group.fate)")]
    }
  }

  /// In the largest unit of which the time has at least two, and no rest.
  private static func text(of time: Duration) -> String {
    let seconds: Int64 = time.components.seconds
    let units: [(size: Int64, name: String)] = [(86_400, "days"), (3_600, "hours"), (60, "minutes")]
    let unit: (size: Int64, name: String) =
      units.first { seconds >= 2 * $0.size && seconds % $0.size == 0 } ?? (1, "seconds")
    return "\(seconds / unit.size) \(unit.name)"
  }
}
