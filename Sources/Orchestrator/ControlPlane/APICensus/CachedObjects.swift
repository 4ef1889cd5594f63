import KubeAPI
import KubeKinds
import KubeSchema
import Reachability
import RequestHandlers

/// Answers the reads of many traces from the cache, and parses as few objects as it can.
package final class CachedObjects {
  private struct Label: Hashable {
    let resource: ObjectRead.Resource
    let namespace: String
    let key: String
  }

  private let cache: WatchCache
  private let mayRead: (ObjectRead) -> Bool
  /// A namespace's objects by the value of one label, so that a selector needn't look at all of them.
  private var indexes: [Label: [String: [StoredObject]]] = [:]

  package init(cache: WatchCache, mayRead: @escaping (ObjectRead) -> Bool) {
    (self.cache, self.mayRead) = (cache, mayRead)
  }

  /// Of the pods that match a selector, only the first ready one is returned, if there is one.
  package func objects(for read: ObjectRead) -> [Value]? {
    let named: GroupResource = GroupResource(group: read.resource.group, resource: read.resource.rawValue)
    guard mayRead(read), let resource = Scheme.builtIn.resource(named) else { return nil }
    let prefix: String = resource.storageKeyPrefix()
    if let name = read.name {
      let key: String = resource.storageKey(namespace: read.namespace, name: name)
      return cache.get(key: key, prefix: prefix).map { [$0.valueWithoutManagers] } ?? []
    }
    let all: ArraySlice<StoredObject> =
      cache.list(prefix: prefix, namespace: read.namespace.isEmpty ? nil : read.namespace).objects
    guard let selector = try? LabelSelector(read.labelSelector) else { return nil }
    guard let first = selector.requirements.first, first.values.count == 1 else {
      return all.prefix(read.limit + 1).map(\.valueWithoutManagers)
    }
    let label: Label = Label(resource: read.resource, namespace: read.namespace, key: first.key)
    if indexes[label] == nil { indexes[label] = Dictionary(grouping: all) { $0.labels[first.key].string ?? "" } }
    var found: [Value] = []
    for object in indexes[label]?[first.values[0]] ?? []
    where found.count <= read.limit && selector.matches(object.labels) {
      let value: Value = object.valueWithoutManagers
      if read.resource == .pods, case let pod = PodView(value), pod.isReady, !pod.isBeingDeleted, !pod.isFinished {
        return [value]
      }
      found.append(value)
    }
    return found
  }
}
