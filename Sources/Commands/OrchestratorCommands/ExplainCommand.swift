import ArgumentParser
import KubeAPI
import KubeClient
import Primitives
import Reachability
import Scheduler

#if canImport(Glibc)
  import Glibc
#endif

/// `martlet explain`: why a pod goes where it goes, or nowhere; why a Service or an Ingress can't be reached.
struct ExplainCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "explain",
    abstract: "Print a pod's scheduling decision, or why a Service or an Ingress can't be reached.",
    discussion: """
      For a pod: each node, filter and score, recomputed by the scheduler's own code from the current cluster state. \
      A pod that is already scheduled is treated as pending.

      For a Service or an Ingress: each hop down to the pods, and the first broken one. No request is sent to the pods.

        martlet explain pod/web-6d4cf56db6-x2x9k
        martlet explain ingress/shop -n shop --kubeconfig martlet-data/kubeconfig
        martlet explain service/db -n shop --from web-6d4cf56db6-x2x9k
      """)

  @Argument(help: "pod/NAME, service/NAME or ingress/NAME. NAME alone is a pod.")
  var object: String

  @Option(name: [.short, .long], help: "The object's namespace.")
  var namespace = "default"

  @Option(help: "For a Service: the client pod to check network policies for, as NAME or NAMESPACE/NAME.")
  var from: String?

  @Option(help: "Kubeconfig file (default: the environment variable KUBECONFIG).")
  var kubeconfig: String?

  func run() async throws {
    let (subject, name) = try target()
    guard from == nil || subject == .service else { throw UsageFailure("--from applies only to service/NAME") }
    guard let path = kubeconfig ?? getenv("KUBECONFIG").map({ String(cString: $0) }), !path.isEmpty
    else { throw UsageFailure("no kubeconfig: give --kubeconfig or set KUBECONFIG") }
    let client: APIClient
    do {
      client = try APIClient(Kubeconfig(path: path), userAgent: "martlet-explain")
    } catch {
      throw StartFailure(cause: error)
    }
    do {
      guard let subject else { return print(try await explain(name, client)) }
      let trace = try await Trace.follow(subject, name, in: namespace, from: from ?? "", now: .wallClock()) {
        try await Self.read($0, client)
      }
      print(trace.text)
    } catch let error as StatusError {
      throw StartFailure("Error from server (\(error.reason)): \(error.message)").caused(by: error)
    } catch {
      throw StartFailure(cause: error)
    }
  }

  /// The subject is nil for a pod.
  private func target() throws -> (subject: Trace.Subject?, name: String) {
    let parts = object.split(separator: "/", omittingEmptySubsequences: false).map(String.init)
    if parts.count == 1 { return (nil, object) }
    switch parts.count == 2 && !parts[1].isEmpty ? parts[0] : "" {
    case "pod", "pods", "po": return (nil, parts[1])
    case "service", "services", "svc": return (.service, parts[1])
    case "ingress", "ingresses", "ing", "ingress.networking.k8s.io": return (.ingress, parts[1])
    default: throw UsageFailure("cannot explain '\(object)': use pod/NAME, service/NAME or ingress/NAME")
    }
  }

  private static func read(_ read: ObjectRead, _ client: APIClient) async throws -> [Value]? {
    let type = ResourceType(
      GroupVersionKind(group: read.resource.group, version: "v1", kind: ""), plural: read.resource.rawValue,
      isNamespaced: !read.namespace.isEmpty)
    do {
      if let name = read.name { return [try await client.get(type, namespace: read.namespace, name: name)] }
      return try await client.list(type, namespace: read.namespace, labelSelector: read.labelSelector)["items"].elements
    } catch let error as StatusError where [403, 404].contains(error.code) {
      return error.code == 404 ? [] : nil
    }
  }

  private func explain(_ name: String, _ client: APIClient) async throws -> String {
    client.followServedVersion()
    let wanted = PodView(try await client.get(.pods, namespace: namespace, name: name))
    func all(_ type: ResourceType, in namespace: String? = nil) async throws -> [Value] {
      try await client.list(type, namespace: namespace)["items"].elements
    }
    var (storage, note): ([ResourceType: [Value]], String) = ([:], "")
    do {
      for type in StorageCatalog.types where !wanted.claims.isEmpty { storage[type] = try await all(type) }
    } catch let error as StatusError where error.code == 403 {
      (storage, note) = ([:], "\nVolume limits and storage capacity were not checked: \(error.message)")
    }
    let devices: DynamicResources? = await DynamicResources.read(for: wanted, version: client.servedVersion.current) {
      try await client.list($0)["items"].elements
    }
    let explanation = try await Explanation(
      anew: wanted, nodes: all(.nodes), pods: all(.pods), namespaces: all(.namespaces),
      budgets: all(.disruptionBudgets), claims: all(.volumeClaims, in: namespace), volumes: all(.volumes),
      classes: all(.storageClasses), catalog: StorageCatalog(storage), devices: devices)
    var text = explanation.text + note
    if !wanted.nodeName.isEmpty { text += "\nThe pod is on \(wanted.nodeName)." }
    if wanted.isFinished { text += "\nThe pod has ended (\(wanted.phase.rawValue))." }
    if wanted.schedulerName != "default-scheduler" {
      text += "\nThe pod uses another scheduler: \(wanted.schedulerName)."
    }
    return text
  }
}
