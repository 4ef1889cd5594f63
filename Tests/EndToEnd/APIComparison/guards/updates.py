"""The rules of single kinds that `subresources.py` can't reach by changing one field of a sample."""

import yaml
from cases import sample
from identities import ROOT_USER, node
from session import STRATEGIC, url

from guards.subresources import merged

MIRROR = "kubernetes.io/config.mirror"
APPARMOR = "container.apparmor.security.beta.kubernetes.io"
SECCOMP = "seccomp.security.alpha.kubernetes.io/pod"
TIME = "'2026-01-01T00:00:00Z'"


def pod(name="new", annotations="", spec="", container=""):
    return yaml.safe_load("{metadata: {name: %s, annotations: {%s}}, spec: {containers: [{name: c, image: i, %s}], %s}}"
                          % (name, annotations, container, spec))


def annotations(cluster):
    base = f"/api/v1/namespaces/{cluster.namespace('annotated')}"
    pods = base + "/pods"
    confined = "securityContext: {appArmorProfile: {type: RuntimeDefault}, seccompProfile: {type: RuntimeDefault}}"
    for allowed, text, spec, container in [
            (False, f"{MIRROR}: a", "", ""), (True, f"{APPARMOR}/c: localhost/own", "", ""), (False, f"{APPARMOR}/c: own", "", ""),
            (False, f"{APPARMOR}/missing: unconfined", "", ""), (False, f"{APPARMOR}/c: unconfined", "", confined),
            (None, f"{APPARMOR}/c: unconfined", confined, ""), (True, f"{APPARMOR}/c: runtime/default", confined, ""),
            (True, f"{SECCOMP}: docker/default", confined, ""), (False, f"{SECCOMP}: unconfined", confined, ""),
            (False, f"{SECCOMP}: own", "", ""), (False, f"{SECCOMP}: localhost/../own", "", ""),
            (False, "container.seccomp.security.alpha.kubernetes.io/c: localhost/own", "", confined),
            (False, "controller.kubernetes.io/pod-deletion-cost: high", "", "")]:
        body = pod("new", text, spec, container)
        cluster.tries("edit", "POST", pods, body, allowed=allowed, shows="spec.containers.0.securityContext")
        cluster.tries(ROOT_USER, "POST", base + "/podtemplates", {"metadata": {"name": "new"}, "template": body}, allowed=allowed)
    cluster.refuses("edit", "POST", pods, pod(annotations="scheduler.alpha.kubernetes.io/tolerations: x"), exception="unused fields")
    cluster.create(pods, pod("plain", spec="nodeName: annotator"))
    cluster.create(pods, pod("mirror", f"{MIRROR}: a, {APPARMOR}/c: runtime/default", "nodeName: annotator"))
    for name, text in [("plain", f"{MIRROR}: a"), ("plain", f"{APPARMOR}/c: unconfined"), ("plain", f"{SECCOMP}: own"),
                       ("mirror", f"{MIRROR}: null"), ("mirror", f"{MIRROR}: b"), ("mirror", f"{APPARMOR}/c: null"),
                       ("mirror", f"{APPARMOR}/c: unconfined"), ("mirror", "note: a")]:
        patch = "{metadata: {annotations: {%s}}}" % text
        for who, subresource in ("edit", ""), (node("annotator"), "/status"):
            cluster.tries(who, "PATCH", f"{pods}/{name}{subresource}", patch, allowed=text == "note: a")
        for subresource in "resize", "ephemeralcontainers":
            cluster.allows(ROOT_USER, "PATCH", f"{pods}/plain/{subresource}", patch, shows="metadata.annotations")
    cluster.refuses(ROOT_USER, "PATCH", pods + "/mirror/resize", "{}", exception="writes without effect")
    cluster.refuses(ROOT_USER, "PATCH", pods + "/mirror/ephemeralcontainers", "{spec: {ephemeralContainers: [{name: d, image: i}]}}")
    cluster.refuses(ROOT_USER, "PATCH", pods + "/mirror/status", "{status: {qosClass: Guaranteed}}", exception="kubelets' reports")


def pod_specs(cluster):
    pods = f"/api/v1/namespaces/{cluster.namespace('specs')}/pods"
    scratch = "volumes: [{name: v, emptyDir: {}}]"
    claimed = "volumes: [{name: v, persistentVolumeClaim: {claimName: a}}]"
    generated = ("{name: v, ephemeral: {volumeClaimTemplate: {metadata: {%s}, "
                 "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1}}}}}}")
    device = "volumeDevices: [{name: v, devicePath: /dev/v}]"
    for spec, container, good, bad in [
            (scratch, "volumeMounts: [{name: v, mountPath: /v, subPath: '?'}]", "a", "/\u0301a"),
            ("volumes: [{name: v, secret: {secretName: a, items: [{key: a, path: '?'}]}}]", "", ".a", "..\u0301a"),
            (claimed, "volumeDevices: [{name: v, devicePath: '?'}]", "/dev/v", "/dev/../\u0301v"),
            (claimed + ", hostUsers: ?", device, "true", "false"),
            ("volumes: [{name: v, csi: {driver: example.com, nodePublishSecretRef: {name: ?}}}]", "", "a", "../a"),
            (f"volumes: [{generated % '?'}]", "", "labels: {a: b}", "finalizers: [example.com/hold]"),
            ("volumes: [%s, {name: w, persistentVolumeClaim: {claimName: ?}}]" % (generated % ""), "", "other", "new-v"),
            ("", """env: [{name: A, valueFrom: {fieldRef: {fieldPath: "metadata.labels['?']"}}}]""", "a", "a b"),
            ("", "resources: {limits: {?/gpu: 1}}", "example.com", "requests.example.com"),
            ("securityContext: {runAsUser: ?}", "", "2147483647", "4294967295"),
            ("securityContext: {supplementalGroups: [?]}", "", "0", "2147483648"),
            ("", "securityContext: {runAsGroup: ?}", "1", "4294967296")]:
        for value in good, bad:
            body = pod(spec=spec.replace("?", value), container=container.replace("?", value))
            cluster.tries("edit", "POST", pods, body, allowed=value == good)
    terms = "affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [%s]}}}"
    cluster.create(pods, pod("gated", spec=f"schedulingGates: [{{name: a}}], {scratch}"))
    cluster.create(pods, pod("nowhere", spec="schedulingGates: [{name: a}], " + terms % "{}"))
    for allowed, name, spec in [(True, "gated", "nodeSelector: {a: b}"), (False, "gated", "nodeSelector: {a: '!'}"),
                                (False, "gated", terms % "{matchExpressions: [{key: a, operator: In}]}"),
                                (False, "nowhere", terms % "{matchExpressions: [{key: a, operator: Exists}]}")]:
        cluster.tries("edit", "PATCH", f"{pods}/{name}", "{spec: {%s}}" % spec, allowed=allowed)
    for seconds in 5.0, 5.5:
        cluster.tries("edit", "PATCH", pods + "/gated", {"spec": {"activeDeadlineSeconds": seconds}}, STRATEGIC,
                      allowed=seconds == 5, shows="spec.activeDeadlineSeconds")
    for extra in "", device, "lifecycle: {}", "volumeMounts: [{name: v, mountPath: /v, subPath: a}]":
        cluster.tries(ROOT_USER, "PATCH", pods + "/gated/ephemeralcontainers",
                      "{spec: {ephemeralContainers: [{name: d, image: i, %s}]}}" % extra, allowed=not extra)


def restarts(cluster):
    pods = f"/api/v1/namespaces/{cluster.namespace('restarts')}/pods"
    report = "{status: {%s: [{name: %s, image: i, %s}]}}"
    lists = [("containerStatuses", "c"), ("initContainerStatuses", "setup"), ("initContainerStatuses", "sidecar"),
             ("ephemeralContainerStatuses", "debug")]
    inits = "initContainers: [{name: setup, image: i}, {name: sidecar, image: i, restartPolicy: Always}]"
    for policy in "Always", "Never", "OnFailure":
        cluster.create(pods, pod(policy.lower(), spec=f"restartPolicy: {policy}, {inits}"))
        status = f"{pods}/{policy.lower()}/status"
        for code in 1, 0:
            for key, name in lists:
                cluster.patch(status, report % (key, name, "state: {terminated: {exitCode: %d}}" % code))
                cluster.tries(ROOT_USER, "PATCH", status, report % (key, name, "state: {running: {}}"), label=f"{name} after {code}")
    again = report % (*lists[0], "state: {running: {}}, restartCount: 1")
    cluster.refuses(ROOT_USER, "PATCH", pods + "/never/status", again)
    cluster.refuses(ROOT_USER, "PATCH", pods + "/onfailure/status", again, exception="kubelets' reports")
    cluster.refuses(ROOT_USER, "PATCH", pods + "/always/status", report % (*lists[0], "user: {linux: {uid: 4294967294, gid: 0}}"),
                    exception="kubelets' reports")


def generations(cluster):
    pods = f"/api/v1/namespaces/{cluster.namespace('generations')}/pods"
    cluster.create(pods, pod())
    report = "{status: {conditions: [{status: 'True', type: %s}, {status: 'True', type: %s}]}}"
    cluster.patch(pods + "/new/status", report % ("A, observedGeneration: 3", "B, observedGeneration: 4"))
    for pair in ("A", "B"), ("B", "A"), ("C", "B, observedGeneration: 2"):
        cluster.allows(ROOT_USER, "PATCH", pods + "/new/status", report % pair,
                       shows="status.conditions.0.observedGeneration status.conditions.1.observedGeneration")


class Objects:
    """Writes variations of a collection's sample in the namespace `kinds`."""

    def __init__(self, cluster, collection):
        self.cluster, self.sample, self.path = cluster, sample(collection), url(collection).replace("compared", "kinds")

    def body(self, text):
        return merged(self.sample, yaml.safe_load("{%s}" % text))

    def creates(self, allowed, text, **options):
        self.cluster.tries(ROOT_USER, "POST", self.path, self.body(text), allowed=allowed, label=text, **options)

    def store(self, name, text=""):
        return self.cluster.create(self.path, merged(self.body(text), {"metadata": {"name": name}}))

    def patches(self, allowed, name, text, **options):
        self.cluster.tries(ROOT_USER, "PATCH", f"{self.path}/{name}", "{%s}" % text, allowed=allowed, **options)


def storage(cluster):
    claims, volumes = Objects(cluster, "v1/*/persistentvolumeclaims"), Objects(cluster, "v1/persistentvolumes")
    beta = "metadata: {annotations: {volume.beta.kubernetes.io/storage-class: %s}}"
    claims.store("field")
    claims.store("beta", beta % "slow" + ", spec: {storageClassName: null}")
    claims.patches(False, "field", beta % "slow")
    for text in beta % "fast", beta % "null", "spec: {storageClassName: fast}":
        claims.patches(False, "beta", text)
    claims.patches(True, "beta", beta % "null" + ", spec: {storageClassName: slow}")
    claims.patches(False, "field/status", "status: {allocatedResources: {cpu: 1}}")
    claims.creates(False, "spec: {dataSourceRef: {kind: PersistentVolumeClaim, name: other}}")
    claims.creates(True, "spec: {dataSource: null, dataSourceRef: {kind: PersistentVolumeClaim, name: a, namespace: other}}",
                   shows="spec.dataSource spec.dataSourceRef")
    for allowed, secret in (True, "name: a, namespace: b"), (False, "name: a"), (False, "name: a/b, namespace: b"):
        for use in "nodePublish", "controllerPublish":
            volumes.creates(allowed, "spec: {csi: {%sSecretRef: {%s}}}" % (use, secret))
    for folder in "/data", "/./":
        volumes.creates(folder == "/data", "spec: {csi: null, hostPath: {path: %s}, persistentVolumeReclaimPolicy: Recycle}" % folder)
    volumes.store("expandable")
    volumes.patches(True, "expandable", "spec: {csi: {controllerExpandSecretRef: {name: a, namespace: b}}}")
    volumes.patches(False, "expandable", "spec: {csi: {nodeExpandSecretRef: {name: a, namespace: b}}}")
    volumes.store("movable", """metadata: {annotations: {pv.kubernetes.io/provisioned-by: martlet.io/local}}, spec: {csi: null,
        local: {path: /a}, nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: Exists}]}]}}}""")
    volumes.patches(False, "movable", "spec: {local: {path: /b}}", exception="moved local volumes")
    placed = "spec: {nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: %s, operator: In, values: [%s]}]}]}}}"
    old, stable = "failure-domain.beta.kubernetes.io/zone", "topology.kubernetes.io/zone"
    volumes.store("zonal", placed % (old, "east"))
    volumes.patches(False, "zonal", placed % (stable, "west"))
    volumes.patches(False, "zonal", placed % ("topology.kubernetes.io/region", "east"))
    volumes.patches(True, "zonal", placed % (stable, "east"), dry=False, shows="spec.nodeAffinity")
    volumes.patches(False, "zonal", placed % (old, "east"))


def workloads(cluster):
    jobs = Objects(cluster, "batch/v1/*/jobs")
    renamed = "spec: {template: {metadata: {labels: {job-name: other}}}}"
    failed = "conditions: [{type: FailureTarget, status: 'True'}, {type: Failed, status: 'True'}]"
    jobs.creates(False, "metadata: {name: with.dot}")
    jobs.creates(False, renamed, exception="a Job's own labels")
    jobs.store("running", "spec: {backoffLimitPerIndex: 1}")
    jobs.store("suspended", "spec: {suspend: true}")
    jobs.patches(False, "suspended", renamed)
    jobs.patches(True, "running/status", f"status: {{startTime: {TIME}, {failed}}}")
    for text in [failed, f"startTime: {TIME}, active: 1, {failed}", f"startTime: {TIME}, conditions: [{{type: Failed, status: 'True'}}]",
                 f"startTime: {TIME}, uncountedTerminatedPods: {{failed: [a]}}, {failed}", f"completionTime: {TIME}",
                 "uncountedTerminatedPods: {failed: [a], succeeded: [a]}", "failedIndexes: '3'",
                 "conditions: [{type: FailureTarget, status: 'True'}, {type: SuccessCriteriaMet, status: 'True'}]"]:
        jobs.patches(False, "running/status", "status: {%s}" % text)
    jobs.patches(False, "suspended/status", "status: {failedIndexes: '1'}")
    jobs.patches(False, "suspended/status", "status: {%s}" % failed, exception="earlier releases' reports")
    jobs.patches(False, "running/status", "status: {failedIndexes: '1', completedIndexes: '1'}", exception="earlier releases' reports")
    Objects(cluster, "apps/v1/*/statefulsets").creates(False, "metadata: {name: with.dot}")
    Objects(cluster, "v1/*/replicationcontrollers").creates(False, "spec: {template: {spec: {activeDeadlineSeconds: 9}}}")


def network(cluster):
    services, slices = Objects(cluster, "v1/*/services"), Objects(cluster, "discovery.k8s.io/v1/*/endpointslices")
    served = "status: {loadBalancer: {ingress: [{ip: 192.0.2.7}]}}"
    port = services.store("web")["spec"]["healthCheckNodePort"]
    services.patches(False, "web", "spec: {healthCheckNodePort: %d}" % (port ^ 1))
    services.patches(False, "web/status", "status: {loadBalancer: {ingress: [{hostname: 192.0.2.7}]}}")
    services.patches(True, "web/status", served, dry=False)
    services.patches(True, "web", "spec: {type: ClusterIP, loadBalancerSourceRanges: null}", dry=False, shows="status")
    services.patches(False, "web/status", served)
    for allowed, ranges in (True, "192.0.2.0/24, 198.51.100.0/24"), (False, "everyone"):
        services.creates(allowed, """spec: {loadBalancerSourceRanges: null},
            metadata: {annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: '%s'}}""" % ranges)
    services.creates(False, """metadata: {annotations: {service.kubernetes.io/topology-mode: Auto,
        service.kubernetes.io/topology-aware-hints: Disabled}}""")
    slices.creates(False, "ports: [{port: 80, protocol: ''}]", exception="empty values")
    for allowed, kind, address in [(True, "FQDN", "example.com."), (False, "FQDN", "localhost"), (False, "IPv4", "127.0.0.1"),
                                   (False, "IPv6", "::ffff:192.0.2.7")]:
        slices.creates(allowed, "addressType: %s, endpoints: [{addresses: ['%s']}]" % (kind, address))


def others(cluster):
    nodes, events = Objects(cluster, "v1/nodes"), Objects(cluster, "v1/*/events")
    nodes.creates(True, "spec: {configSource: {configMap: {namespace: a, name: b, kubeletConfigKey: c}}}", shows="spec.configSource")
    nodes.creates(False, "status: {capacity: {example.com/gpu: 500m}}")
    timed = "involvedObject: {namespace: kinds}, eventTime: '2026-01-01T00:00:00.000000Z'"
    events.creates(True, timed + ", reportingComponent: a, reportingInstance: b, action: c")
    events.creates(False, timed)
    events.creates(False, f"{timed}, firstTimestamp: {TIME}", exception="earlier releases' reports")
    for text in "deprecatedCount: 1", "action: " + "a" * 129:
        Objects(cluster, "events.k8s.io/v1/*/events").creates(False, text)
    Objects(cluster, "v1/*/configmaps").creates(False, "metadata: {ownerReferences: [{apiVersion: v1, kind: Event, name: a, uid: a}]}")
    Objects(cluster, "v1/*/secrets").creates(False, "type: kubernetes.io/ssh-auth, data: {ssh-privatekey: ''}")
    Objects(cluster, "scheduling.k8s.io/v1/priorityclasses").creates(False, "metadata: {name: system-node-critical}")


def kinds(cluster):
    cluster.namespace("kinds")
    for part in storage, workloads, network, others:
        part(cluster)


SECTIONS = [annotations, pod_specs, restarts, generations, kinds]
