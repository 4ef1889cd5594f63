import Testing

@testable import KubeAPI

@Suite struct LabelIndexTests {
  @Test(arguments: [100, 1_000])
  func `a look-up reads one application, however many share a label`(count: Int) {
    func labels(_ number: Int) -> Value { ["instance": "shop", "name": "app-\(number)"] }
    var (pods, services) = (LabelIndex<Int>(), SelectorIndex<Int>())
    for number in 0..<count {
      pods.insert(number, labels: labels(number), in: "apps")
      services.insert(number, selector: LabelSelector(labels: labels(number)), in: "apps")
    }
    #expect(pods.candidates(for: LabelSelector(labels: labels(7)), in: "apps") == [7])
    #expect(services.candidates(for: labels(7), in: "apps").sorted() == [0, 7])
    #expect(services.matching(labels(7), in: "apps") == [7])
  }
}
