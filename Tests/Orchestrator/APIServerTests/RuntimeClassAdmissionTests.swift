import KubeAPI
import KubeKinds
import KubeSchema
import Primitives
import Testing

@testable import RequestHandlers

/// What a runtime class does to new pods. There is one class, `sandboxed`, with an overhead, a node selector and a
/// toleration.
@Suite("Runtime classes at admission")
struct RuntimeClassAdmissionTests {
  private static let toleration: Value = ["key": "sandbox", "operator": "Exists"]

  private func admit(_ spec: Value) async throws(StatusError) -> Value {
    let admission = Admission { (_, plural, _, name) async throws(StatusError) in
      switch (plural, name) {
      case ("serviceaccounts", _): return ["metadata": ["name": Value(name)]]
      case ("runtimeclasses", "sandboxed"):
        return [
          "handler": "runsc", "overhead": ["podFixed": ["cpu": "250m"]],
          "scheduling": ["nodeSelector": ["sandbox": "yes"], "tolerations": [Self.toleration]],
        ]
      default: return nil
      }
    }
    guard let pods = Scheme.builtIn.resource(GroupVersion(group: "", version: "v1"), "pods") else {
      throw .internalError("no pods")
    }
    var pod: Value = ["metadata": ["name": "p"], "spec": spec]
    try await admission.mutate(&pod, of: pods, namespace: "ns") { RandomSource(seed: 1) }
    // Webhooks may have changed the pod: then it is completed again.
    let first = pod
    try await admission.mutate(&pod, of: pods, namespace: "ns") { RandomSource(seed: 1) }
    #expect(pod == first)
    return pod["spec"]
  }

  @Test("a pod gets its class's overhead, and goes where the class is known")
  func completion() async throws {
    let spec = try await admit(["runtimeClassName": "sandboxed", "nodeSelector": ["disk": "fast"]])
    #expect(spec["overhead"] == ["cpu": "250m"])
    #expect(spec["nodeSelector"] == ["disk": "fast", "sandbox": "yes"])
    #expect(spec["tolerations"].elements.contains(Self.toleration))
    let same = try await admit(["runtimeClassName": "sandboxed", "overhead": ["cpu": "0.25"]])
    #expect(same["overhead"] == ["cpu": "250m"])
    let plain = try await admit([:])
    #expect(plain["overhead"].isNull && plain["nodeSelector"].isNull)
  }

  @Test(
    "a pod that contradicts its class, or has none that is there, is refused",
    arguments: [
      (["runtimeClassName": "other"], "pod rejected: RuntimeClass \"other\" not found"),
      (
        ["overhead": ["cpu": "1"]],
        "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead"
      ),
      (
        ["runtimeClassName": "sandboxed", "overhead": ["cpu": "1"]],
        "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead"
      ),
      (
        ["runtimeClassName": "sandboxed", "nodeSelector": ["sandbox": "no"]],
        "conflict: runtimeClass.scheduling.nodeSelector[sandbox] = yes; pod.spec.nodeSelector[sandbox] = no"
      ),
    ] as [(Value, String)])
  func refusals(spec: Value, why: String) async throws {
    do throws(StatusError) {
      _ = try await admit(spec)
      Issue.record("it was taken")
    } catch {
      #expect(error.code == 403)
      #expect(error.message == "pods \"p\" is forbidden: \(why)")
    }
  }
}
