import Testing

@testable import CommonKinds
@testable import KubeAPI

/// What the Pod Security Standards forbid, in Kubernetes' words.
@Suite("Pod security") struct PodSecurityTests {
  private func violations(_ level: PodSecurityLevel, _ spec: Value, annotations: Value = nil) -> String? {
    var standard = PodSecurityPolicy.Standard()
    standard.level = level
    return standard.violations(by: ["metadata": ["annotations": annotations], "spec": spec])
  }

  /// What the standard `restricted` takes.
  private static let closed: Value = [
    "allowPrivilegeEscalation": false, "runAsNonRoot": true, "capabilities": ["drop": ["ALL"]],
    "seccompProfile": ["type": "RuntimeDefault"],
  ]

  /// A pod of one container, which may do little.
  private func spec(_ context: Value = [:], _ more: Value = [:]) -> Value {
    var own = Self.closed
    for member in context.members { own[member.key] = member.value }
    var spec: Value = ["containers": [["name": "a", "securityContext": own]]]
    for member in more.members { spec[member.key] = member.value }
    return spec
  }

  @Test("lets pods through that do nothing of it")
  func harmless() {
    #expect(violations(.restricted, spec()) == nil)
    #expect(violations(.baseline, ["containers": [["name": "a"]]]) == nil)
    #expect(violations(.privileged, spec(["privileged": true], ["hostPID": true])) == nil)
    // The pod may say it for its containers.
    var context = Self.closed
    context.remove("runAsNonRoot")
    context.remove("seccompProfile")
    #expect(
      violations(
        .restricted,
        [
          "securityContext": ["runAsNonRoot": true, "seccompProfile": ["type": "Localhost"]],
          "containers": [["name": "a", "securityContext": context]],
          "volumes": [["name": "v", "emptyDir": [:]], ["name": "w", "projected": ["sources": []]]],
        ]) == nil)
  }

  @Test(
    "forbids at either level",
    arguments: [
      (["privileged": true], [:], "privileged (container \"a\" must not set securityContext.privileged=true)"),
      (
        [:], ["hostNetwork": true, "hostIPC": true],
        "host namespaces (hostNetwork=true, hostIPC=true)"
      ),
      (
        ["procMount": "Unmasked"], [:],
        "procMount (container \"a\" must not set securityContext.procMount to \"Unmasked\")"
      ),
      (
        ["seLinuxOptions": ["type": "spc_t", "user": "root"]], ["securityContext": ["seLinuxOptions": ["role": "r"]]],
        "seLinuxOptions (pod and container \"a\" set forbidden securityContext.seLinuxOptions: type \"spc_t\"; "
          + "user may not be set; role may not be set)"
      ),
      (
        ["seccompProfile": ["type": "Unconfined"]], [:],
        "seccompProfile (container \"a\" must not set securityContext.seccompProfile.type to \"Unconfined\")"
      ),
      (
        [:], ["securityContext": ["sysctls": [["name": "kernel.msgmax"], ["name": "net.ipv4.tcp_syncookies"]]]],
        "forbidden sysctls (kernel.msgmax)"
      ),
      (
        ["windowsOptions": ["hostProcess": true]], [:],
        "hostProcess (container \"a\" must not set securityContext.windowsOptions.hostProcess=true)"
      ),
      (
        ["appArmorProfile": ["type": "Unconfined"]], [:],
        "forbidden AppArmor profile (container \"a\" must not set AppArmor profile type to \"Unconfined\")"
      ),
    ] as [(Value, Value, String)])
  func both(context: Value, more: Value, why: String) {
    #expect(violations(.baseline, spec(context, more)) == why)
    #expect(violations(.restricted, spec(context, more)) == why)
  }

  @Test("forbids ports of the node, of every kind of container")
  func ports() {
    let port: Value = ["containerPort": 80, "hostPort": 8080]
    var more: Value = ["initContainers": [["name": "b", "securityContext": Self.closed, "ports": [port]]]]
    #expect(violations(.restricted, spec([:], more)) == "hostPort (container \"b\" uses hostPort 8080)")
    more["ephemeralContainers"] = [["name": "c", "ports": [["containerPort": 1, "hostPort": 90]]]]
    #expect(violations(.baseline, spec([:], more)) == "hostPort (containers \"b\", \"c\" use hostPorts 8080, 90)")
  }

  @Test("says what is stricter in one way at each level")
  func levels() {
    let capable = spec(["capabilities": ["add": ["NET_ADMIN", "CHOWN"]]])
    let container = "container \"a\" must"
    #expect(
      violations(.baseline, capable) == "non-default capabilities (\(container) not include \"NET_ADMIN\" in "
        + "securityContext.capabilities.add)")
    #expect(
      violations(.restricted, capable) == "unrestricted capabilities (\(container) set "
        + "securityContext.capabilities.drop=[\"ALL\"]; \(container) not include \"CHOWN\", \"NET_ADMIN\" in "
        + "securityContext.capabilities.add)")
    let mounting = spec([:], ["volumes": [["name": "v", "hostPath": ["path": "/"]], ["name": "w", "nfs": [:]]]])
    #expect(violations(.baseline, mounting) == "hostPath volumes (volume \"v\")")
    #expect(
      violations(.restricted, mounting) == "restricted volume types (volumes \"v\", \"w\" use restricted volume "
        + "types \"hostPath\", \"nfs\")")
  }

  @Test("wants pods to say at the strictest level what they can do without")
  func restricted() {
    #expect(
      violations(.restricted, ["containers": [["name": "a"], ["name": "b", "securityContext": Self.closed]]])
        == "allowPrivilegeEscalation != false (container \"a\" must set "
        + "securityContext.allowPrivilegeEscalation=false), unrestricted capabilities (container \"a\" must set "
        + "securityContext.capabilities.drop=[\"ALL\"]), runAsNonRoot != true (pod or container \"a\" must set "
        + "securityContext.runAsNonRoot=true), seccompProfile (pod or container \"a\" must set "
        + "securityContext.seccompProfile.type to \"RuntimeDefault\" or \"Localhost\")")
    #expect(
      violations(.restricted, spec(["runAsNonRoot": false, "runAsUser": 0]))
        == "runAsNonRoot != true (container \"a\" must not set securityContext.runAsNonRoot=false), "
        + "runAsUser=0 (container \"a\" must not set runAsUser=0)")
    // No node is of Windows, whatever a pod says.
    #expect(violations(.restricted, ["os": ["name": "windows"], "containers": [["name": "a"]]]) != nil)
  }

  @Test("knows AppArmor's annotations, too")
  func annotations() {
    let prefix = "container.apparmor.security.beta.kubernetes.io/"
    let annotations: Value = [
      prefix + "a": "unconfined", prefix + "b": "runtime/default", prefix + "c": "localhost/x",
    ]
    #expect(
      violations(.baseline, spec(), annotations: annotations)
        == "forbidden AppArmor profile (annotation must not set AppArmor profile type to "
        + "\"\(prefix)a=\"unconfined\"\")")
  }

  @Test("is asked for by labels; what can't be read asks for the most")
  func labels() {
    func policy(_ labels: [String: Value]) -> PodSecurityPolicy {
      PodSecurityPolicy(
        labels: .object(Value.Object(labels.map { ("pod-security.kubernetes.io/" + $0.key, $0.value) })))
    }
    #expect(policy([:]) == PodSecurityPolicy(labels: nil))
    #expect(policy([:]).enforced.description == "privileged:latest")
    let labelled = policy(["enforce": "baseline", "enforce-version": "v1.30", "warn": "restricted"])
    #expect(labelled.enforced.description == "baseline:v1.30")
    #expect(labelled.warned.description == "restricted:latest")
    #expect(labelled.errors.isEmpty)
    // What is refused is warned of, unless the labels say otherwise.
    #expect(policy(["enforce": "baseline", "enforce-version": "v1.30"]).warned.description == "baseline:v1.30")
    #expect(policy(["enforce": "baseline", "warn-version": "v1.31"]).warned.description == "baseline:v1.31")
    #expect(policy(["enforce": "baseline", "warn": "privileged"]).warned.level == .privileged)
    #expect(policy(["enforce": "high"]).warned.level == .privileged)
    let audited = policy(["audit": "high", "audit-version": "1.30"])
    #expect(
      audited.errors.map(\.description) == [
        "metadata.labels[pod-security.kubernetes.io/audit]: Invalid value: \"high\": must be one of privileged, "
          + "baseline, restricted",
        "metadata.labels[pod-security.kubernetes.io/audit-version]: Invalid value: \"1.30\": must be \"latest\" or "
          + "\"v1.x\"",
      ])
    let wrong = policy(["enforce": "high", "warn": "high", "audit-version": "v1.030"])
    #expect(wrong.enforced.level == .restricted && wrong.warned.level == .privileged)
    #expect(
      wrong.errors.map(\.description) == [
        "metadata.labels[pod-security.kubernetes.io/enforce]: Invalid value: \"high\": must be one of privileged, "
          + "baseline, restricted",
        "metadata.labels[pod-security.kubernetes.io/audit-version]: Invalid value: \"v1.030\": must be \"latest\" or "
          + "\"v1.x\"",
        "metadata.labels[pod-security.kubernetes.io/warn]: Invalid value: \"high\": must be one of privileged, "
          + "baseline, restricted",
      ])
  }

  private func standard(_ level: PodSecurityLevel, _ version: String = "latest") -> PodSecurityPolicy.Standard {
    var standard = PodSecurityPolicy.Standard()
    (standard.level, standard.version) = (level, version)
    return standard
  }

  @Test("looks at the pods that are there when it becomes stricter, or may have")
  func changes() {
    #expect(standard(.restricted).mayForbidMore(than: standard(.baseline)))
    #expect(standard(.baseline).mayForbidMore(than: standard(.privileged)))
    #expect(!standard(.baseline).mayForbidMore(than: standard(.baseline)))
    #expect(!standard(.baseline).mayForbidMore(than: standard(.restricted)))
    #expect(standard(.baseline).mayForbidMore(than: standard(.restricted, "v1.30")))
    #expect(!standard(.privileged).mayForbidMore(than: standard(.restricted, "v1.30")))
  }

  @Test("tells of pods that are there by what they do")
  func existing() {
    func pod(_ name: String, _ spec: Value) -> Value { ["metadata": ["name": Value(name)], "spec": spec] }
    let pods = [
      pod("c", spec(["privileged": true], ["hostNetwork": true])), pod("b", spec([:], ["hostPID": true])),
      pod("a", spec([:], ["hostIPC": true])), pod("d", spec()),
    ]
    let header = "existing pods in namespace \"ns\" violate the new PodSecurity enforce level \"restricted:latest\""
    let restricted = standard(.restricted)
    #expect(
      restricted.warnings(about: pods, of: 4, in: "ns") == [
        header, "a (and 1 other pod): host namespaces", "c: host namespaces, privileged",
      ])
    #expect(
      restricted.warnings(about: [pods[1], pods[2], pod("e", spec([:], ["hostPID": true]))], of: 5, in: "ns") == [
        "new PodSecurity enforce level only checked against the first 3 of 5 existing pods", header,
        "a (and 2 other pods): host namespaces",
      ])
    #expect(restricted.warnings(about: [pods[3]], of: 1, in: "ns").isEmpty)
    #expect(
      restricted.warnings(about: [pod("open", ["containers": [["name": "main"]]])], of: 1, in: "ns") == [
        header,
        "open: allowPrivilegeEscalation != false, unrestricted capabilities, runAsNonRoot != true, seccompProfile",
      ])
  }
}
