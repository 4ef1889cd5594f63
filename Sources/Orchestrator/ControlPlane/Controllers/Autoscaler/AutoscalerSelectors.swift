import KubeAPI
import KubeClient

/// The pod selector of each autoscaler's target. Two autoscalers that share a pod would undo each other's scaling, so both stop.
struct AutoscalerSelectors {
  /// Why an autoscaler can't use its target's pods.
  enum Problem: Equatable {
    case missing
    case invalid(String)
    case ambiguous(String)
  }

  private var index: SelectorIndex<ObjectKey> = SelectorIndex()

  mutating func forget(_ autoscaler: ObjectKey) { index.remove(autoscaler) }

  /// Records an autoscaler's selector.
  ///
  /// - Parameter find: returns the pods that a selector matches.
  mutating func claim(
    _ text: String, for autoscaler: ObjectKey, version: KubernetesVersion = .oldest, find: (LabelSelector) -> [PodView]
  ) -> (pods: [PodView], problem: Problem?) {
    forget(autoscaler)
    if text.isEmpty { return ([], .missing) }
    let selector: LabelSelector
    do {
      selector = try LabelSelector(text)
    } catch {
      return ([], .invalid("couldn't convert selector into a corresponding internal selector object: \(error)"))
    }
    index.insert(autoscaler, selector: selector, in: autoscaler.namespace)
    let pods: [PodView] = find(selector)
    let claimants: Set<ObjectKey> = Set(pods.flatMap { index.matching($0.labels, in: autoscaler.namespace) })
    guard claimants.count > 1 else { return (pods, nil) }
    let names: [String] = claimants.map(\.description).sorted()
    let rivals: String =
      version.has(.hpaOptimizedSelectorStore)
      ? "more than one HPA (e.g. [\(names[0]) \(names[1])])" : "multiple HPAs: [\(names.joined(separator: " "))]"
    return ([], .ambiguous("pods by selector \(text) are controlled by \(rivals)"))
  }
}
