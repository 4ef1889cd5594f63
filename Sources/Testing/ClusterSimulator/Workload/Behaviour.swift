import KubeAPI

/// What a container does, by its image's tag. When the faults end, all containers become sound.
enum Behaviour: String {
  case sound = "1"
  /// A server gets ready after ``warmUp``, and a task outlasts a CronJob's minute.
  case slow
  case unready
  /// A server exits soon after each start, and every second task fails.
  case crashing
  /// The postStart hook fails.
  case badHook = "bad-hook"
  /// Each pull takes ``warmUp``.
  case remote

  static let warmUp: Duration = .seconds(20)
  /// The exit code on which a `podFailurePolicy` fails the Job.
  static let fatalCode: Int = 3
  /// The `failureThreshold` of liveness probes.
  static let failureThreshold: Int = 2

  init(image: String) { self = Behaviour(rawValue: String(image.split(separator: ":").last ?? "")) ?? .sound }

  var image: Value { Value("app:\(rawValue)") }

  /// A strategic merge patch that gives a server's template a random version.
  static var newTemplate: Value {
    let version: String = pick("1", "1", "2", "2", "slow", "unready", "crashing", "bad-hook", "remote")
    let container: Value = [
      "name": "app", "image": Value("app:\(version)"), "imagePullPolicy": "Always",
      "lifecycle": ["postStart": ["exec": ["command": ["setup"]]]],
      "readinessProbe": ["exec": ["command": ["ready"]], "periodSeconds": 5, "failureThreshold": 1],
      "livenessProbe": ["exec": ["command": ["alive"]], "failureThreshold": Value(failureThreshold)],
    ]
    return ["metadata": ["annotations": ["version": Value(version)]], "spec": ["containers": [container]]]
  }
}
