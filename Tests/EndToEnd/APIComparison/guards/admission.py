"""The admission plugins that are on by default, except NodeRestriction and those for certificates."""

import yaml
from session import STRATEGIC

CLASSES, RUNTIMES = "/apis/storage.k8s.io/v1/storageclasses", "/apis/node.k8s.io/v1/runtimeclasses"
PRIORITIES = "/apis/scheduling.k8s.io/v1/priorityclasses"
BETA_CLASS = "annotations: {volume.beta.kubernetes.io/storage-class: %s}"
ENFORCE = "pod-security.kubernetes.io/enforce"
MOUNTABLE = "{metadata: {name: %s, annotations: {kubernetes.io/enforce-mountable-secrets: '%s'}}, %s}"


def home(cluster, name, labels=None):
    """Makes a namespace, and returns its URL path."""
    return "/api/v1/namespaces/" + cluster.namespace(name, labels)


def pod(spec="", container="", name="new", metadata=""):
    return "{metadata: {name: %s, %s}, spec: {containers: [{name: c, image: i, %s}], %s}}" % (name, metadata, container, spec)


def claim(size="1Gi", spec="", name="new", metadata=""):
    return "{metadata: {name: %s, %s}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: %s}}, %s}}" % (
        name, metadata, size, spec)


def binding(name, metadata=""):
    return "{apiVersion: v1, kind: Binding, metadata: {name: %s, %s}, target: {kind: Node, name: absent}}" % (name, metadata)


def eviction(name, metadata=""):
    return "{apiVersion: policy/v1, kind: Eviction, metadata: {name: %s, %s}}" % (name, metadata)


def cpu(amount):
    return "resources: {requests: {cpu: %s}, limits: {cpu: %s}}" % (amount, amount)


def resized(container):
    return "{spec: {containers: [{name: c, %s}]}}" % container


def grown(size):
    return "{spec: {resources: {requests: {storage: %s}}}}" % size


def debugged(container=""):
    return "{spec: {ephemeralContainers: [{name: debug, image: i, %s}]}}" % container


def namespace_lifecycle(cluster):
    base = home(cluster, "lifecycle", {ENFORCE: "baseline"})
    cluster.create(base + "/pods", pod(name="p"))
    creations = [("/configmaps", "{metadata: {name: new}}"), ("/pods/p/binding", binding("p")), ("/bindings", binding("p")),
                 ("/pods/p/eviction", eviction("p")), ("/serviceaccounts/default/token", "{spec: {}}")]
    for path, body in creations:
        cluster.allows("root", "POST", base + path, body)
        cluster.refuses("root", "POST", base + "-absent" + path, body)
    cluster.delete(base)
    cluster.wait(403, "root", "POST", base + "/pods/p/binding", binding("p"))
    for path, body in creations:
        answer = cluster.refuses("root", "POST", base + path, body)
        cluster.note("the cause by which clients know to wait", answer.get("details", {}).get("causes"))
    cluster.refuses("root", "PUT", base + "/limitranges/new", "{metadata: {name: new}}")
    cluster.allows("admin", "POST", "/apis/authorization.k8s.io/v1/namespaces/lifecycle/localsubjectaccessreviews",
                   "{spec: {user: view, resourceAttributes: {namespace: lifecycle}}}")
    label = "{metadata: {labels: {a: b}}}"
    cluster.allows("edit", "PATCH", base + "/pods/p", label)
    cluster.must("PUT", base + "/finalize", cluster.get(base) | {"spec": {}})
    cluster.wait(404, "root", "POST", base + "/configmaps", "{metadata: {name: new}}")
    cluster.refuses("root", "PATCH", base + "/pods/p/ephemeralcontainers", debugged("securityContext: {privileged: true}"))
    cluster.refuses("edit", "PATCH", base + "/pods/p", label, exception="objects without a namespace")
    cluster.allows("edit", "DELETE", base + "/pods/p")
    for name in "default", "kube-system", "kube-public":
        cluster.refuses("root", "DELETE", "/api/v1/namespaces/" + name)


def service_accounts(cluster):
    base = home(cluster, "mountable")
    pods, account = base + "/pods", "serviceAccountName: strict, "
    for name, value in ("strict", "true"), ("short", "T"), ("lax", "yes"):
        cluster.create(base + "/serviceaccounts", MOUNTABLE % (name, value, "secrets: [{name: own}], imagePullSecrets: [{name: pull}]"))
    cluster.create(pods, pod(account, name="p"))
    volume = "volumes: [{name: v, secret: {secretName: %s}}]"
    for expect, secret, pull in (cluster.allows, "own", "pull"), (cluster.refuses, "pull", "own"):
        bodies = [pod(account + volume % secret), pod(account + "imagePullSecrets: [{name: %s}]" % pull)]
        for use in "env: [{name: E, valueFrom: {secretKeyRef: {name: %s, key: k}}}]" % secret, "envFrom: [{secretRef: {name: %s}}]" % secret:
            bodies += [pod(account, use), pod(account + "initContainers: [{name: first, image: i, %s}]" % use)]
            answer = expect("root", "PATCH", pods + "/p/ephemeralcontainers", debugged(use),
                            exception="" if secret == "own" else "Secrets of ephemeral containers")
            cluster.note("the reason", answer.get("message", "").split("forbidden: ")[-1])
        for body in bodies:
            cluster.note("the message", expect("edit", "POST", pods, body, shows="spec.imagePullSecrets").get("message"))
    cluster.refuses("edit", "POST", pods, pod("serviceAccount: short, " + volume % "other"))
    cluster.allows("edit", "POST", pods, pod("serviceAccountName: lax, " + volume % "other"))
    cluster.allows("edit", "POST", pods, pod(account + "volumes: [{name: v, projected: {sources: [{secret: {name: other}}]}}]"))
    cluster.delete(base + "/serviceaccounts/strict")
    cluster.wait(403, "edit", "POST", pods, pod(account))
    cluster.refuses("root", "PATCH", pods + "/p/ephemeralcontainers", debugged())
    mirror = "annotations: {kubernetes.io/config.mirror: x}"
    cluster.allows("edit", "POST", pods, pod("nodeName: absent", metadata=mirror), shows="spec.serviceAccountName spec.volumes")
    for spec in ("serviceAccountName: lax", "serviceAccount: lax", volume % "own",
                 "volumes: [{name: v, csi: {driver: d, nodePublishSecretRef: {name: own}}}]",
                 "volumes: [{name: v, projected: {sources: [{serviceAccountToken: {path: t}}]}}]"):
        cluster.refuses("edit", "POST", pods, pod("nodeName: absent, " + spec, metadata=mirror))


def limit_ranges(cluster):
    base = home(cluster, "ranges")
    pods, claims = base + "/pods", base + "/persistentvolumeclaims"
    cluster.create(RUNTIMES, "{metadata: {name: heavy}, handler: h, overhead: {podFixed: {cpu: 5}}}")
    cluster.create(pods, pod(container="resources: {requests: {cpu: 500m}}", name="p"))
    cluster.create(claims, claim("9Gi", name="large"))
    cluster.create(base + "/limitranges", """{metadata: {name: l}, spec: {limits: [
        {type: Container, min: {cpu: 10m}, max: {cpu: 1}, maxLimitRequestRatio: {cpu: 4}},
        {type: Pod, min: {cpu: 50m}, max: {cpu: 1500m}}, {type: PersistentVolumeClaim, min: {storage: 1Gi}, max: {storage: 2Gi},
        maxLimitRequestRatio: {storage: 2}}]}}""")
    cluster.wait(403, "edit", "POST", pods, pod(container=cpu(2)))
    for body in pod(), pod("runtimeClassName: heavy"), pod("initContainers: [{name: first, image: i}]"):
        cluster.allows("edit", "POST", pods, body, shows="spec.containers.0.resources metadata.annotations")
    for body in (pod(container=cpu("5m")), pod("runtimeClassName: heavy", cpu("20m")), pod(cpu(2)),
                 pod(container="resources: {requests: {cpu: 100m}}"), pod("initContainers: [{name: first, image: i, %s}]" % cpu(2)),
                 pod("initContainers: [{name: side, image: i, restartPolicy: Always}]")):
        cluster.refuses("edit", "POST", pods, body)
    cluster.allows("edit", "PATCH", pods + "/p", "{metadata: {labels: {a: b}}}", shows="spec.containers.0.resources")
    cluster.refuses("root", "PATCH", pods + "/p/resize", resized(cpu(2)), STRATEGIC)
    cluster.allows("root", "PATCH", pods + "/p/resize", resized("resources: {requests: {cpu: 600m}}"), STRATEGIC,
                   shows="spec.containers.0.resources")
    for size, allowed in ("1Mi", False), ("2Gi", True), ("3Gi", False):
        cluster.tries("edit", "POST", claims, claim(size), allowed=allowed)
    cluster.refuses("edit", "PATCH", claims + "/large", "{metadata: {labels: {a: b}}}", exception="claims outside a LimitRange")


def pod_security_updates(cluster):
    base = home(cluster, "tightened")
    pods = base + "/pods"
    cluster.create(pods, pod("hostPID: true, initContainers: [{name: first, image: i}]", cpu(1), name="open"))
    cluster.create(pods, pod(name="plain"))
    cluster.patch(base, {"metadata": {"labels": {ENFORCE: "baseline"}}})
    cluster.wait(403, "edit", "POST", pods, pod("hostPID: true"))
    for path, patch in (("", resized("image: other")), ("", "{spec: {initContainers: [{name: first, image: other}]}}"),
                        ("/ephemeralcontainers", debugged())):
        cluster.refuses("root", "PATCH", pods + "/open" + path, patch, STRATEGIC)
    for path, patch in ("", "{spec: {activeDeadlineSeconds: 9}}"), ("/status", "{status: {message: m}}"), ("/resize", resized(cpu(2))):
        cluster.allows("root", "PATCH", pods + "/open" + path, patch, STRATEGIC)
    cluster.allows("root", "PATCH", pods + "/plain/ephemeralcontainers", debugged())
    cluster.refuses("root", "PATCH", pods + "/plain/ephemeralcontainers", debugged("securityContext: {privileged: true}"))
    cluster.refuses("edit", "POST", pods, pod(metadata="annotations: {container.apparmor.security.beta.kubernetes.io/c: unconfined}"))
    cluster.refuses("edit", "POST", pods, pod(container="securityContext: {capabilities: {add: [\N{KELVIN SIGN}ILL]}}"))
    for label, value in (ENFORCE, "strict"), (ENFORCE, ""), (ENFORCE + "-version", "1.30"), (ENFORCE + "-version", "v1.030"):
        cluster.refuses("root", "PATCH", base, {"metadata": {"labels": {label: value}}})


def pod_security_versions(cluster):
    """One pod breaks every rule that has changed, so the message shows which rules a version has."""
    names = "ip_local_reserved_ports", "tcp_keepalive_time", "tcp_fin_timeout", "tcp_rmem", "tcp_wmem", "tcp_syncookies"
    body = pod("securityContext: {runAsUser: 0, seLinuxOptions: {type: container_engine_t}, sysctls: [%s]}"
               % ", ".join("{name: net.ipv4.%s, value: '1'}" % name for name in names),
               "securityContext: {capabilities: {add: [CHOWN, SYS_TIME]}, seccompProfile: {type: Unconfined}}, "
               "livenessProbe: {tcpSocket: {host: a.invalid, port: 1}}",
               metadata="annotations: {container.seccomp.security.alpha.kubernetes.io/c: unconfined}")
    for level, minors in ("baseline", [18, 19]), ("restricted", [7, 8, 18, 19, 21, 22, 23, 26, 27, 28, 29, 30, 31, 32, 33, 99]):
        for minor in minors:
            name = f"{level}-{minor}"
            base = "/api/v1/namespaces/" + name
            cluster.create("/api/v1/namespaces", {"metadata": {"name": name, "labels": {ENFORCE: level, ENFORCE + "-version": f"v1.{minor}"}}})
            cluster.create(base + "/serviceaccounts", "{metadata: {name: default}}")
            cluster.note(name, cluster.refuses("root", "POST", base + "/pods", body).get("message"))
    cluster.allows("root", "POST", base + "/pods", pod("os: {name: windows}, securityContext: {runAsNonRoot: true}"),
                   exception="Windows pods")


def priorities_and_runtimes(cluster):
    pods = home(cluster, "classes") + "/pods"
    cluster.create(PRIORITIES, "{metadata: {name: usual}, value: 7, globalDefault: true, preemptionPolicy: Never}")
    cluster.wait(403, "root", "POST", PRIORITIES, "{metadata: {name: second}, value: 1, globalDefault: true}")
    cluster.create(RUNTIMES, """{metadata: {name: boxed}, handler: h, overhead: {podFixed: {cpu: 1}},
        scheduling: {nodeSelector: {box: a}, tolerations: [{key: node.kubernetes.io/unreachable, operator: Exists}]}}""")
    for spec in "", "priority: 7", "priorityClassName: system-node-critical", "runtimeClassName: boxed, overhead: {cpu: 1000m}":
        cluster.allows("edit", "POST", pods, pod(spec),
                       shows="spec.priority spec.priorityClassName spec.preemptionPolicy spec.overhead spec.nodeSelector spec.tolerations")
    for spec in ("priority: 8", "priorityClassName: absent", "preemptionPolicy: PreemptLowerPriority", "runtimeClassName: absent",
                 "overhead: {cpu: 1}", "runtimeClassName: boxed, overhead: {cpu: 1m}", "runtimeClassName: boxed, nodeSelector: {box: b}"):
        cluster.refuses("edit", "POST", pods, pod(spec))
    cluster.delete(PRIORITIES + "/usual")
    cluster.wait(201, "edit", "POST", pods, pod("priority: 0"))


def storage_classes(cluster):
    claims = home(cluster, "expansion") + "/persistentvolumeclaims"
    cluster.create(CLASSES, "{metadata: {name: fixed}, provisioner: a.test/p}")
    cluster.create(CLASSES, """{metadata: {name: elastic, annotations: {storageclass.beta.kubernetes.io/is-default-class: 'true'}},
        provisioner: a.test/p, allowVolumeExpansion: true}""")
    for name, spec, metadata in (("grows", "", BETA_CLASS % "elastic"), ("stays", "storageClassName: fixed", ""),
                                 ("poses", "storageClassName: elastic", BETA_CLASS % "fixed")):
        cluster.create(claims, claim("1Gi", "volumeName: v, " + spec, name, metadata))
        cluster.refuses("edit", "PATCH", f"{claims}/{name}", grown("2Gi"))
        cluster.patch(f"{claims}/{name}/status", "{status: {phase: Bound}}")
        cluster.wait(200, "edit", "PATCH", claims + "/grows", grown("2Gi"))
        cluster.tries("edit", "PATCH", f"{claims}/{name}", grown("2Gi"), allowed=name == "grows")
    for body in claim(), claim(spec="storageClassName: ''"), claim(metadata=BETA_CLASS % "fixed"), claim(metadata=BETA_CLASS % "''"):
        cluster.allows("edit", "POST", claims, body, shows="spec.storageClassName metadata.finalizers")
    cluster.delete(CLASSES + "/elastic")


def quota(cluster, base, name, hard, spec="{}"):
    """Makes a quota whose status says that nothing is used."""
    hard = yaml.safe_load(hard)
    cluster.create(base + "/resourcequotas", {"metadata": {"name": name}, "spec": {"hard": hard, **yaml.safe_load(spec)}})
    cluster.patch(f"{base}/resourcequotas/{name}/status", {"status": {"hard": hard, "used": dict.fromkeys(hard, "0")}})


def pod_quotas(cluster):
    base = home(cluster, "pod-quotas")
    pods = base + "/pods"
    cluster.create(pods, pod(container=cpu("600m"), name="p"))
    cluster.create(pods, pod(container="resources: {requests: {cpu: 1m}}", name="unlimited"))
    cluster.create(RUNTIMES, "{metadata: {name: costly}, handler: h, overhead: {podFixed: {cpu: 1}}}")
    quota(cluster, base, "deadline", "{limits.cpu: 500m}", "{scopes: [Terminating]}")
    quota(cluster, base, "affinity", "{pods: 0}", "{scopes: [CrossNamespacePodAffinity]}")
    quota(cluster, base, "idle", "{pods: 0}", "{scopes: [BestEffort]}")
    quota(cluster, base, "priority", "{pods: 0}",
          "{scopeSelector: {matchExpressions: [{scopeName: PriorityClass, operator: In, values: [system-node-critical]}]}}")
    quota(cluster, base, "all", "{cpu: 1, limits.cpu: 1, ephemeral-storage: 1Mi, hugepages-2Mi: 0, requests.a.test/gpu: 1}")
    cluster.wait(403, "edit", "POST", pods, pod(container=cpu(2)))
    affinity = "affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: a, %s}]}}"
    initial = "initContainers: [{name: first, image: i, %s, %%s}]" % cpu(1)
    for spec in "", affinity % "", initial % "", "priorityClassName: system-cluster-critical":
        cluster.allows("edit", "POST", pods, pod(spec, cpu(1)))
    cluster.allows("edit", "POST", pods, pod(cpu(1)))
    for spec in (affinity % "namespaces: [b]", affinity % "namespaceSelector: {}", initial % "restartPolicy: Always", cpu(2),
                 "priorityClassName: system-node-critical", "activeDeadlineSeconds: 9", "runtimeClassName: costly",
                 "initContainers: [{name: first, image: i}]"):
        cluster.refuses("edit", "POST", pods, pod(spec, cpu(1)))
    for limits in "cpu: 0", "memory: 1Mi", "cpu: 1, ephemeral-storage: 2Mi", "cpu: 1, hugepages-2Mi: 2Mi", "cpu: 1, a.test/gpu: 2":
        cluster.refuses("edit", "POST", pods, pod(container="resources: {limits: {%s}}" % limits))
    cluster.allows("root", "PATCH", pods + "/p/resize", resized(cpu(1)), STRATEGIC)
    cluster.refuses("root", "PATCH", pods + "/p/resize", resized(cpu(2)), STRATEGIC)
    cluster.refuses("root", "PATCH", pods + "/unlimited/resize", resized("resources: {requests: {cpu: 2m}}"), STRATEGIC)
    for name in "p", "unlimited":
        cluster.refuses("edit", "PATCH", f"{pods}/{name}", "{spec: {activeDeadlineSeconds: 9}}")
        cluster.allows("edit", "PATCH", f"{pods}/{name}", resized("image: other"), STRATEGIC)


def object_quotas(cluster):
    base = home(cluster, "object-quotas")
    claims, services = base + "/persistentvolumeclaims", base + "/services"
    devices = "/apis/resource.k8s.io/v1/namespaces/object-quotas/resourceclaims"
    service = "{metadata: {name: %s}, spec: {ports: [{port: 1}], %s}}"
    cluster.create(services, service % ("s", ""))
    cluster.create(claims, claim(name="c"))
    quota(cluster, base, "attributes", "{persistentvolumeclaims: 0}",
          "{scopeSelector: {matchExpressions: [{scopeName: VolumeAttributesClass, operator: In, values: [fast]}]}}")
    quota(cluster, base, "all", """{secrets: 0, count/serviceaccounts: 0, count/events: 0, services.nodeports: 0, requests.storage: 2Gi,
        gold.storageclass.storage.k8s.io/requests.storage: 0, gpu.deviceclass.resource.k8s.io/devices: 2}""")
    cluster.wait(403, "edit", "POST", base + "/secrets", "{metadata: {name: new}}")
    cluster.refuses("edit", "POST", base + "/serviceaccounts", "{metadata: {name: new}}")
    cluster.allows("edit", "POST", base + "/serviceaccounts/default/token", "{spec: {}}")
    cluster.allows("edit", "POST", base + "/events", "{metadata: {name: new}, involvedObject: {namespace: object-quotas}}")
    for spec, allowed in ("type: NodePort", False), ("type: LoadBalancer", False), ("type: LoadBalancer, allocateLoadBalancerNodePorts: false", True):
        cluster.tries("edit", "POST", services, service % ("new", spec), allowed=allowed)
        cluster.tries("edit", "PATCH", services + "/s", service % ("s", spec), allowed=allowed)
    for amount, allowed in ("count: 2", True), ("count: 3", False), ("allocationMode: All", False):
        cluster.tries("root", "POST", devices, "{metadata: {name: new}, spec: {devices: {requests: "
                      "[{name: r, exactly: {deviceClassName: gpu, %s}}]}}}" % amount, allowed=allowed)
    cluster.allows("edit", "POST", claims, claim("2Gi", "volumeAttributesClassName: slow"))
    for body in (claim("3Gi"), claim(spec="storageClassName: gold"), claim(metadata=BETA_CLASS % "gold"),
                 claim(spec="storageClassName: tin", metadata=BETA_CLASS % "gold"), claim(spec="volumeAttributesClassName: fast")):
        cluster.refuses("edit", "POST", claims, body)
    # A status is charged, but never refused.
    cluster.allows("root", "PATCH", claims + "/c/status", "{status: {allocatedResources: {storage: 5Gi}}}", dry=False)
    cluster.allows("view", "GET", base + "/resourcequotas/all", shows="status.used")


def custom_events(cluster):
    """Quotas exempt the built-in events, but not a custom resource with the same plural."""
    base, events = home(cluster, "calendar"), "/apis/calendar.test/v1/namespaces/calendar/events"
    cluster.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", """{metadata: {name: events.calendar.test}, spec: {
        group: calendar.test, scope: Namespaced, names: {plural: events, kind: Event},
        versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}""")
    event = "{apiVersion: calendar.test/v1, kind: Event, metadata: {name: new}}"
    cluster.wait(200, "root", "GET", events)
    cluster.allows("root", "POST", events, event)
    quota(cluster, base, "none", "{secrets: 0, count/events.calendar.test: 0}")
    cluster.wait(403, "root", "POST", base + "/secrets", "{metadata: {name: new}}")
    cluster.refuses("root", "POST", events, event)


SECTIONS = [namespace_lifecycle, service_accounts, limit_ranges, pod_security_updates, pod_security_versions,
            priorities_and_runtimes, storage_classes, pod_quotas, object_quotas, custom_events]
