import Containers
import Images
import KubeAPI
import Primitives

/// What the lifecycle of a pod depends on, read from the API object.
///
/// Only fields that decide *what happens when* are here; what a container looks like inside
/// (environment, mounts, security) is read from `object` when one is made.
public struct PodManifest: Sendable {
  public enum RestartPolicy: String, Sendable {
    case always = "Always"
    case onFailure = "OnFailure"
    case never = "Never"
  }

  public enum PullPolicy: String, Sendable {
    case always = "Always"
    case ifNotPresent = "IfNotPresent"
    case never = "Never"

    init(_ given: Value, image: String) {
      self = given.string.flatMap(Self.init(rawValue:)) ?? (ImageName(image)?.tag == "latest" ? .always : .ifNotPresent)
    }
  }

  public struct Container: Sendable, Equatable {
    public var name: String
    public var image: String
    public var pullPolicy: PullPolicy
    /// An init container that goes on running beside the others (`restartPolicy: Always`).
    public var isSidecar: Bool
    /// Of an ephemeral container: the one whose processes it sees.
    public var target: String?
    public var probes: [ProbeKind: ProbeSettings] = [:]
    /// Done right after the start; if it fails, the container is killed.
    public var postStart: ContainerHandler?
    /// Done before the stop signal, within the grace period.
    public var preStop: ContainerHandler?
    /// Its own, or else the pod's.
    var restartPolicy: RestartPolicy
    /// Its `restartPolicyRules`, which come before the policy.
    var restartRules: [Value]
  }

  public let object: Value
  public let name: String
  public let namespace: String
  public let uid: String
  public let restartPolicy: RestartPolicy
  public let initContainers: [Container]
  public let containers: [Container]
  /// Added while the pod runs, to look into it. They start once, and the pod's fate doesn't depend on them.
  public let ephemeralContainers: [Container]
  public let usesHostNetwork: Bool
  /// How long the pod may be active, in seconds.
  public let activeDeadlineSeconds: Int64?
  /// Conditions that others must set before the pod is ready.
  public let readinessGates: [String]
  /// How long its containers may take to stop, in seconds, where nothing says otherwise.
  public let graceSeconds: Int64
  /// Set once the pod is to go: how long its containers may take to stop, in seconds.
  public let deletionGraceSeconds: Int64?

  public init(_ object: Value) {
    self.object = object
    let metadata = object["metadata"]
    let spec = object["spec"]
    name = metadata["name"].string ?? ""
    namespace = metadata["namespace"].string ?? ""
    uid = metadata["uid"].string ?? ""
    let policy: RestartPolicy = spec["restartPolicy"].string.flatMap(RestartPolicy.init) ?? .always
    restartPolicy = policy
    func containers(_ key: String) -> [Container] {
      spec[key].elements.map { container in
        let image = container["image"].string ?? ""
        let ports = container["ports"].elements
        var probes: [ProbeKind: ProbeSettings] = [:]
        for kind in ProbeKind.allCases {
          probes[kind] = ProbeSettings(
            container["\(kind.rawValue)Probe"], ports: ports, variables: container["env"].elements)
        }
        return Container(
          name: container["name"].string ?? "", image: image,
          pullPolicy: PullPolicy(container["imagePullPolicy"], image: image),
          isSidecar: key == "initContainers" && container["restartPolicy"].string == "Always",
          target: container["targetContainerName"].string.flatMap { $0.isEmpty ? nil : $0 },
          probes: probes,
          postStart: ContainerHandler(container["lifecycle"]["postStart"], ports: ports),
          preStop: ContainerHandler(container["lifecycle"]["preStop"], ports: ports),
          restartPolicy: container["restartPolicy"].string.flatMap(RestartPolicy.init) ?? policy,
          restartRules: container["restartPolicyRules"].elements)
      }
    }
    initContainers = containers("initContainers")
    self.containers = containers("containers")
    ephemeralContainers = containers("ephemeralContainers")
    usesHostNetwork = spec["hostNetwork"].bool ?? false
    activeDeadlineSeconds = spec["activeDeadlineSeconds"].integer
    readinessGates = spec["readinessGates"].elements.compactMap { $0["conditionType"].string }
    // The API takes a negative one with a warning: it counts as 1.
    graceSeconds = spec["terminationGracePeriodSeconds"].integer.map { $0 < 0 ? 1 : $0 } ?? 30
    if metadata["deletionTimestamp"].isNull {
      deletionGraceSeconds = nil
    } else {
      deletionGraceSeconds =
        metadata["deletionGracePeriodSeconds"].integer
        ?? graceSeconds
    }
  }

  public var isDeleted: Bool { deletionGraceSeconds != nil }

  /// The volumes that some container mounts, or has as a device. The node sets up no others.
  var usedVolumes: [Value] {
    let spec = object["spec"]
    let containers = ["initContainers", "containers", "ephemeralContainers"].flatMap { spec[$0].elements }
    let uses = containers.flatMap { $0["volumeMounts"].elements + $0["volumeDevices"].elements }
    let names = Set(uses.map { $0["name"].string })
    return spec["volumes"].elements.filter { names.contains($0["name"].string) }
  }

  /// The `volumeMounts` of each container but the ephemeral ones, so they never change.
  var volumeMounts: [[Value]] {
    ["initContainers", "containers"].flatMap { object["spec"][$0].elements }.map { $0["volumeMounts"].elements }
  }

  /// A member of `spec.volumes`; null if none has the name.
  func volume(_ name: String) -> Value {
    object["spec"]["volumes"].elements.first { $0["name"].string == name } ?? .null
  }

  /// A container by name, of whatever kind.
  func container(_ name: String) -> Container? {
    (containers + initContainers + ephemeralContainers).first { $0.name == name }
  }
  /// The phase in the API: once it is final, the pod never runs again.
  public var recordedPhase: String { object["status"]["phase"].string ?? "" }

  /// The API server decides it when the pod is made, and refuses a status with another.
  var qosClass: Value { object["status"].find("qosClass") ?? Value(PodView(object).qosClass.rawValue) }

  /// What the API has of a container's status.
  func recordedStatus(_ name: String) -> Value {
    let status = object["status"]
    return ["containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses"]
      .lazy.flatMap { status[$0].elements }.first { $0["name"].string == name } ?? .null
  }

  /// The restart count that the API has for a container that ran before, or nil if it never did.
  func recordedRestarts(_ name: String, isInit: Bool) -> Int? {
    let statuses = object["status"][isInit ? "initContainerStatuses" : "containerStatuses"]
    guard let status = statuses.elements.first(where: { $0["name"].string == name }),
      !(status["containerID"].string ?? "").isEmpty
    else { return nil }
    return status["restartCount"].int
  }

  /// How a container ended, where the API's status says that it has.
  func recordedEnd(of name: String) -> ContainerStatus? {
    let status = recordedStatus(name)
    let end = status["state"]["terminated"]
    guard let code = end["exitCode"].int, let finishedAt = end["finishedAt"].timestamp,
      let id = status["containerID"].string?.split(separator: "/").last
    else { return nil }
    let startedAt = end["startedAt"].timestamp
    return ContainerStatus(
      id: ContainerID(rawValue: String(id)), name: name, attempt: status["restartCount"].int ?? 0, backOffStep: 0,
      imageReference: status["image"].string ?? "", imageID: status["imageID"].string ?? "",
      createdAt: startedAt ?? finishedAt,
      state: .exited(
        ContainerStatus.Exit(
          code: code, startedAt: startedAt, finishedAt: finishedAt, reason: end["reason"].string ?? "",
          message: end["message"].string ?? "")),
      isStopping: false)
  }

  /// The end of a container that has run, and of which the node has no record.
  func unknownEnd(of container: Container, now: Timestamp) -> ContainerStatus {
    let status = recordedStatus(container.name)
    let id = status["containerID"].string?.split(separator: "/").last ?? "unknown"
    let startedAt = status["state"]["running"]["startedAt"].timestamp
    return ContainerStatus(
      id: ContainerID(rawValue: String(id)), name: container.name, attempt: status["restartCount"].int ?? 0,
      backOffStep: 0, imageReference: container.image, imageID: status["imageID"].string ?? "",
      createdAt: startedAt ?? now,
      state: .exited(
        ContainerStatus.Exit(
          code: 137, startedAt: startedAt, finishedAt: now, reason: "ContainerStatusUnknown",
          message: "the node has lost its record of the container; its exit code is not known")),
      isStopping: false)
  }

  /// The specification of one container, of whatever kind.
  func specification(of name: String) -> Value {
    ["initContainers", "containers", "ephemeralContainers"]
      .lazy.flatMap { object["spec"][$0].elements }.first { $0["name"].string == name } ?? .null
  }
}
