import ArgumentParser
import KubeAPI
import KubeClient
import Primitives
import Scheduler

#if canImport(Glibc)
  import Glibc
#endif

/// `martlet explain`: why a pod goes where it goes, or nowhere.
struct ExplainCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "explain",
    abstract: "Print the whole scheduling decision for a pod: each node, each filter, each score.",
    discussion: """
      The decision is recomputed by the scheduler's own code from the current cluster state. A pod that is already \
      scheduled is treated as pending.

        martlet explain pod/web-6d4cf56db6-x2x9k
        martlet explain pod/web -n shop --kubeconfig martlet-data/kubeconfig
      """)

  @Argument(help: "The pod, as pod/NAME or NAME.")
  var pod: String

  @Option(name: [.short, .long], help: "The pod's namespace.")
  var namespace = "default"

  @Option(help: "Kubeconfig file (default: the environment variable KUBECONFIG).")
  var kubeconfig: String?

  func run() async throws {
    let name = try podName()
    guard let path = kubeconfig ?? getenv("KUBECONFIG").map({ String(cString: $0) }), !path.isEmpty
    else { throw UsageFailure("no kubeconfig: give --kubeconfig or set KUBECONFIG") }
    let client: APIClient
    do {
      client = try APIClient(Kubeconfig(path: path), userAgent: "martlet-explain")
    } catch {
      throw StartFailure(cause: error)
    }
    do {
      print(try await explain(name, client))
    } catch let error as StatusError {
      throw StartFailure("Error from server (\(error.reason)): \(error.message)").caused(by: error)
    } catch {
      throw StartFailure(cause: error)
    }
  }

  private func podName() throws -> String {
    let parts = pod.split(separator: "/", omittingEmptySubsequences: false).map(String.init)
    if parts.count == 1 { return pod }
    guard parts.count == 2, ["pod", "pods", "po"].contains(parts[0]), !parts[1].isEmpty else {
      throw UsageFailure("'\(pod)' is not a pod: use pod/NAME")
    }
    return parts[1]
  }

  private func explain(_ name: String, _ client: APIClient) async throws -> String {
    let wanted = PodView(try await client.get(.pods, namespace: namespace, name: name))
    func all(_ type: ResourceType, in namespace: String? = nil) async throws -> [Value] {
      try await client.list(type, namespace: namespace)["items"].elements
    }
    let explanation = try await Explanation(
      anew: wanted, nodes: all(.nodes), pods: all(.pods), namespaces: all(.namespaces),
      budgets: all(.disruptionBudgets), claims: all(.volumeClaims, in: namespace), volumes: all(.volumes),
      classes: all(.storageClasses))
    var text = explanation.text
    if !wanted.nodeName.isEmpty { text += "\nThe pod is on \(wanted.nodeName)." }
    if wanted.isFinished { text += "\nThe pod has ended (\(wanted.phase.rawValue))." }
    if wanted.schedulerName != "default-scheduler" {
      text += "\nThe pod uses another scheduler: \(wanted.schedulerName)."
    }
    return text
  }
}
