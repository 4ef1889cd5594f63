import KubeAPI
import Primitives
import Testing

@testable import KubeClient

@Suite struct IndexerTests {
  @Test(arguments: 1...10)
  func `after any changes, the indexes of labels and selectors agree with a scan`(seed: UInt64) {
    var random = RandomSource(seed: seed)
    func pick(_ values: Value...) -> Value { values[Int(random.below(UInt64(values.count)))] }
    func keys(_ objects: [Value]) -> [ObjectKey] { objects.map(ObjectKey.init).sorted() }
    var indexer = Indexer()
    for step in 0..<200 {
      var object: Value = ["metadata": ["name": "o\(random.below(12))", "namespace": pick("x", "y")]]
      object["spec"]["selector"] = pick(nil, [:], ["matchLabels": ["a": "1"]])
      for key in ["a", "b"] {
        object["metadata"]["labels"][key] = pick(nil, "", "1", "2")
        var expression = pick(
          ["operator": "Exists"], ["operator": "DoesNotExist"],
          ["operator": pick("In", "In", "NotIn"), "values": pick([""], ["1", "2", "1"])])
        expression["key"] = Value(key)
        if random.oneIn(2) { object["spec"]["selector"]["matchExpressions"].append(expression) }
      }
      _ = random.oneIn(4) ? indexer.remove(ObjectKey(object)) : indexer.update(object, at: ObjectKey(object))
      if step < 10 { continue }
      if step == 10 { indexer.indexSelectors { LabelSelector(specOf: $0) } }

      let (view, selector) = (AnyObjectView(object), LabelSelector(specOf: object))
      let all = indexer.all.filter { AnyObjectView($0).namespace == view.namespace }
      let matching = indexer.objects(in: view.namespace, matching: selector)
      #expect(keys(matching) == keys(all.filter { selector.matches(AnyObjectView($0).labels) }))
      let selecting = indexer.objects(selecting: view.labels, in: view.namespace)
      #expect(keys(selecting) == keys(all.filter { LabelSelector(specOf: $0).matches(view.labels) }))
    }
  }
}
