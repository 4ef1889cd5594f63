import KubeAPI
import Testing

@testable import Controllers

@Suite("A deleted ServiceCIDR")
struct ServiceCIDRTests {
  private func range(_ name: Value, _ blocks: Value, isDeleted: Bool = false) -> Value {
    [
      "metadata": ["name": name, "deletionTimestamp": isDeleted ? "2026-01-01T00:00:00Z" : nil],
      "spec": ["cidrs": blocks],
    ]
  }

  @Test func `is needed while an address in it has no other live range`() {
    let own: Value = range("own", ["10.1.0.0/24", "fd00::/112"], isDeleted: true)
    func isNeeded(by address: String, _ others: Value...) -> Bool {
      ServiceCIDRController.isNeeded(AnyObjectView(own), by: ["10.2.0.1", address], among: [own] + others)
    }
    #expect(!isNeeded(by: "10.1.1.7"))
    #expect(isNeeded(by: "10.1.0.7") && isNeeded(by: "fd00::7"))
    #expect(!isNeeded(by: "10.1.0.7", range("wide", ["10.0.0.0/8"])))
    #expect(!isNeeded(by: "10.1.0.7", range("narrow", ["10.1.0.0/28"])))
    #expect(isNeeded(by: "10.1.0.7", range("ends with it", ["10.1.0.0/29"])))
    #expect(isNeeded(by: "10.1.0.7", range("wide", ["10.0.0.0/8"], isDeleted: true)))
  }
}
