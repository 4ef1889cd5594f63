import Crypto
import Glibc
import KubeAPI
import KubeClient
import KubeKinds
import KubeSchema
import KubeYAML
import Linux
import Primitives
import TextFiles

/// A pod from a file on the node instead of from the API.
///
/// Source: Kubernetes, "Create static Pods". The pod is called after the file's pod and the node, its uid is a
/// digest of what the file says, so that a changed file is another pod, and it outlasts every NoExecute taint.
struct StaticManifest: Sendable {
  struct Failure: CausedError, CustomStringConvertible {
    var description: String
    var cause: (any Error)?
  }

  enum Limits {
    /// A manifest's bytes; objects of the API are no larger.
    static let bytes = 1_500_000
    static let files = 256
  }

  static let hashAnnotation = "kubernetes.io/config.hash"
  static let mirrorAnnotation = "kubernetes.io/config.mirror"
  private static let sourceAnnotation = "kubernetes.io/config.source"
  private static let seenAnnotation = "kubernetes.io/config.seen"

  let object: Value
  /// The paths of the file's fields that no pod has, such as misspelt ones.
  let unknownFields: [String]
  var uid: String { object["metadata"]["uid"].string ?? "" }
  /// Namespace and name: two files can't have the same.
  var key: String {
    "\(object["metadata"]["namespace"].string ?? "")/\(object["metadata"]["name"].string ?? "")"
  }

  /// - Parameter identity: what the uid is a digest of.
  private init(
    _ parsed: Value, identity: [UInt8], nodeName: String, seenAt: Timestamp, version: KubernetesVersion,
    dropsGatedFields: Bool = false
  )
    throws(Failure)
  {
    guard let definition = Scheme.builtIn(at: version).resource(GroupVersion(group: "", version: "v1"), "pods")
    else { throw Failure(description: "the Pod resource is not registered") }
    do {
      guard parsed["kind"].string == "Pod", parsed["apiVersion"].string == "v1" else {
        throw Failure(description: "not a v1 Pod")
      }
      let decoded: Schema.Decoded = try definition.decode(parsed)
      var pod = decoded.value
      if dropsGatedFields { definition.dropGatedFields(from: &pod) }
      let name = pod["metadata"]["name"].string ?? ""
      guard !name.isEmpty else { throw Failure(description: "metadata.name is missing") }
      let uid = Insecure.MD5.hash(data: identity).map { byte in
        let text = String(byte, radix: 16)
        return text.utf8.count < 2 ? "0" + text : text
      }.joined()
      pod["metadata"]["name"] = Value("\(name)-\(nodeName.lowercased())")
      if pod["metadata"]["namespace"].isEmpty { pod["metadata"]["namespace"] = "default" }
      pod["metadata"]["uid"] = Value(uid)
      pod["metadata"]["creationTimestamp"] = Value(seenAt)
      for key in ["resourceVersion", "generateName", "deletionTimestamp"] {
        pod["metadata"].remove(key)
      }
      for (key, value) in [
        (Self.hashAnnotation, uid), (Self.sourceAnnotation, "file"),
        (Self.seenAnnotation, seenAt.nanosecondText),
      ] { pod["metadata"]["annotations"][key] = Value(value) }
      pod["spec"]["nodeName"] = Value(nodeName)
      let toleration: Value = ["operator": "Exists", "effect": "NoExecute"]
      if !pod["spec"]["tolerations"].elements.contains(toleration) { pod["spec"]["tolerations"].append(toleration) }
      pod["status"] = ["phase": "Pending"]
      definition.applyDefaults(&pod)
      try definition.validate(staticPod: pod)
      (object, unknownFields) = (pod, decoded.unknownFields)
    } catch let failure as Failure {
      throw failure
    } catch {
      throw Failure(description: "\((error as? StatusError)?.message ?? "\(error)")").caused(by: error)
    }
  }

  /// The pods of a file's documents, and what is wrong with the others; nil where nothing is.
  ///
  /// - Parameter path: the file's, which is part of the pods' identity.
  static func pods(
    in bytes: [UInt8], path: String, nodeName: String, seenAt: Timestamp
  ) -> (pods: [StaticManifest], problem: String?) {
    var problems: [String] = []
    var documents: [(line: Int, value: Value)]
    do throws(YAML.FileFailure) {
      documents = try YAML.documents(in: bytes, allowsRepeatedKeys: true).map { ($0.line, $0.value) }
    } catch {
      problems.append("yaml: \(error)")
      // Earlier releases read the first document alone, and its pod must outlive an upgrade.
      documents = (try? YAML.parse(bytes)).map { [(1, $0)] } ?? []
    }
    if documents.count > Limits.files { problems.append("the file has more than \(Limits.files) documents") }
    var pods: [StaticManifest] = []
    for (index, document) in documents.prefix(Limits.files).enumerated() {
      let identity = bytes + Array("host:\(nodeName)file:\(path)\(index == 0 ? "" : "document:\(index)")".utf8)
      do throws(Failure) {
        // The cluster's version may be unknown, and what an earlier release took must go on running.
        func read(as version: KubernetesVersion) throws(Failure) -> StaticManifest {
          try StaticManifest(document.value, identity: identity, nodeName: nodeName, seenAt: seenAt, version: version)
        }
        if let pod: StaticManifest = try? read(as: .oldest) {
          pods.append(pod)
        } else {
          pods.append(try read(as: .newest))
        }
      } catch {
        problems.append("line \(document.line): \(error)")
        // Earlier releases ignored the newer fields, valid or not.
        try? pods.append(
          StaticManifest(
            document.value, identity: identity, nodeName: nodeName, seenAt: seenAt, version: .oldest,
            dropsGatedFields: true))
      }
    }
    if problems.isEmpty, pods.isEmpty, (try? TextFile.decode(bytes))?.allSatisfy(\.isWhitespace) == true {
      problems.append("the file is empty; to stop its pods, delete the file or leave a comment in it")
    }
    return (pods, problems.first)
  }

  /// What the manifests of a node say.
  struct Reading {
    /// Of two that are called alike the first counts.
    var pods: [StaticManifest] = []
    /// The pods of each file, by its path.
    var files: [String: [StaticManifest]] = [:]
    /// By the file's path.
    var problems: [String: String] = [:]
    /// Whether a program has one of the files open for writing.
    var isUnfinished: Bool = false
    /// Whether the directory could not be listed, so that it may hold further pods.
    var isUnreadable: Bool = false
  }

  /// Reads a manifest, or all in a directory whose names don't begin with a dot, in the order of their names.
  ///
  /// - Parameter previous: a file that is being written, is empty or has a fault keeps the pods that it had then.
  static func read(_ path: String, nodeName: String, seenAt: Timestamp, previous: Reading = Reading()) -> Reading {
    var files = [path]
    do throws(SystemError) {
      // Links are followed, to the directory and in it. Opening a FIFO would wait for a writer.
      if try Disk.kindIfPresent(path) != nil, Disk.type(path) == S_IFDIR {
        files = try Disk.list(path).filter { !$0.hasPrefix(".") }.map { "\(path)/\($0)" }
          .filter { Disk.type($0) ?? S_IFREG == S_IFREG }
      }
    } catch {
      return Reading(pods: previous.pods, files: previous.files, problems: [path: "\(error)"], isUnreadable: true)
    }
    var reading = Reading()
    for (index, file) in files.enumerated() {
      guard index < Limits.files else {
        reading.problems[file] = "there are more than \(Limits.files) manifests"
        continue
      }
      var pods = previous.files[file] ?? []
      do throws(TextFile.Failure) {
        let bytes = try TextFile.bytes(file, limit: Limits.bytes)
        let isOpen = TextFile.isOpenForWriting(file) == true
        // The second reading shows a writer that ended between the first and the check.
        if try TextFile.bytes(file, limit: Limits.bytes) != bytes || isOpen {
          reading.isUnfinished = true
          // An editor's save is over by the next reading, and is no news.
          if previous.isUnfinished { reading.problems[file] = "another process has the file open for writing" }
        } else {
          let found = Self.pods(in: bytes, path: file, nodeName: nodeName, seenAt: seenAt)
          reading.problems[file] = found.problem
          if found.problem == nil || pods.isEmpty { pods = found.pods }
        }
      } catch {
        reading.problems[file] = error.reason
        if error.isMissing { pods = [] }
      }
      reading.files[file] = pods
      for pod in pods {
        if reading.pods.contains(where: { $0.key == pod.key }) {
          reading.problems[file] = "another manifest already defines pod \(pod.key)"
        } else {
          reading.pods.append(pod)
        }
      }
    }
    return reading
  }
}
