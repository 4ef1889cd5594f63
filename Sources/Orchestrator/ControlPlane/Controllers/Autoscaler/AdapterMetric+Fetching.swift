import HTTP1Client
import HostEnvironment
import KubeAPI
import KubeClient
import Primitives

extension AdapterMetric {
  enum Limits {
    /// The total timeout for all metrics of one autoscaler, so that a hanging adapter can't keep the workers from other
    /// autoscalers.
    static let timeout: Duration = .seconds(10)
    /// Requests of one autoscaler at a time.
    static let concurrentRequests: Int = 8
  }

  /// Asks the adapters for an autoscaler's metrics.
  ///
  /// - Returns: the answers, by their index in `spec.metrics`.
  static func fetchAll(of autoscaler: AnyObjectView, pods: String, _ context: ControllerContext) async -> [Int: Answer]
  {
    await fetchAll(of: autoscaler) { await $0.fetch(pods: pods, context) }
  }

  static func fetchAll(of autoscaler: AnyObjectView, by fetch: @escaping @Sendable (Self) async -> Answer) async
    -> [Int: Answer]
  {
    let end = MonotonicTime.now + Limits.timeout
    return await withTaskGroup(of: (Int, Answer).self) { group in
      var answers: [Int: Answer] = [:]
      for (index, spec) in autoscaler.object["spec"]["metrics"].elements.enumerated() {
        guard let metric = AdapterMetric(spec, namespace: autoscaler.namespace) else { continue }
        if index >= Limits.concurrentRequests, let (done, answer) = await group.next() { answers[done] = answer }
        group.addTask {
          let answer = await within(max(end - .now, .zero)) { await fetch(metric) }
          return (
            index, answer ?? .failure(AutoscalerFailure("no answer within \(Limits.timeout.components.seconds)s"))
          )
        }
      }
      for await (index, answer) in group { answers[index] = answer }
      return answers
    }
  }

  private func fetch(pods: String, _ context: ControllerContext) async -> Answer {
    do {
      let labels = source["metric"]["selector"]
      let selector = labels.isNull ? "" : try LabelSelector(object: labels).description
      var query = [(kind == .external ? "labelSelector" : "metricLabelSelector", selector)]
      if kind == .pods { query.insert(("labelSelector", pods), at: 0) }
      let version = kind == .external ? "v1beta1" : try await Self.customVersion(context)
      var path: URLPath = URLPath("apis", "\(api).metrics.k8s.io", version, "namespaces", namespace)
      for segment in try subject(context) { path.append(segment) }
      // The Go client treats an external metric's name as a resource name and lowercases it. Adapters expect that.
      path.append(kind == .external ? name.lowercased() : name, as: "metric name")
      let (status, text) = try await context.client.text(path.target(query.filter { !$0.1.isEmpty }))
      let body = (try? Value(json: text)) ?? .null
      if status == 200, body.object != nil { return .success(body["items"].elements) }
      let message = body["message"].string ?? "the server answered \(status): \(text.trimmed)"
      return .failure(AutoscalerFailure(message.keepingEnds(within: 512)))
    } catch {
      return .failure(error as? AutoscalerFailure ?? AutoscalerFailure("\(error)"))
    }
  }

  /// The segments between the namespace and the metric's name.
  private func subject(_ context: ControllerContext) throws(AutoscalerFailure) -> [String] {
    guard kind == .object else { return kind == .pods ? ["pods", "*"] : [] }
    let object = source["describedObject"]
    let kind = object["kind"].string ?? ""
    let group = (object["apiVersion"].string ?? "").split(separator: "/").dropLast().joined()
    // An autoscaler reads only the metrics of its own namespace, whichever namespace `describedObject` names.
    if kind == "Namespace", group.isEmpty { return ["metrics"] }
    // The version doesn't count, and may be one that is no longer served.
    guard let type = context.type(apiVersion: group.isEmpty ? "v1" : "\(group)/v1", kind: kind) else {
      throw AutoscalerFailure("no matches for kind \"\(kind)\" in group \"\(group)\"")
    }
    return [group.isEmpty ? type.plural : "\(type.plural).\(group)", object["name"].string ?? ""]
  }

  /// Adapters serve either version or both. The fields that are read here are the same.
  private static func customVersion(_ context: ControllerContext) async throws -> String {
    let group = (try? Value(json: try await context.client.text("/apis/custom.metrics.k8s.io").text)) ?? .null
    let versions = ([group["preferredVersion"]] + group["versions"].elements).compactMap { $0["version"].string }
    guard let version = versions.first(where: ["v1beta2", "v1beta1"].contains) else {
      throw AutoscalerFailure("no custom metrics API (custom.metrics.k8s.io) registered")
    }
    return version
  }
}
