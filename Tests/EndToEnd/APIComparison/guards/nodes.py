"""The Node authorizer and NodeRestriction. The node `ash` has no role, `oak` has every right, and `elm` is the victim."""

import yaml
from identities import RBAC, node, signing_request

ASH, OAK = node("ash"), node("oak")
NODES, VOLUMES, HOME = "/api/v1/nodes", "/api/v1/persistentvolumes", "/api/v1/namespaces/grove"
PODS, CLAIMS = HOME + "/pods", HOME + "/persistentvolumeclaims"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
STORAGE, SLICES = "/apis/storage.k8s.io/v1", "/apis/resource.k8s.io/v1/resourceslices"
CSI_NODES = STORAGE + "/csinodes"
MIRROR = {"kubernetes.io/config.mirror": "hash"}
OWNER = "ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: gone, uid: '1'}]"
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}}

# Each way in which a pod's spec names an object NAME.
SECRET_USES = ["imagePullSecrets: [{name: NAME}]", "containers: [{name: c, image: i, envFrom: [{secretRef: {name: NAME}}]}]",
               "initContainers: [{name: i, image: i, env: [{name: A, valueFrom: {secretKeyRef: {name: NAME, key: k}}}]}]"]
SECRET_USES += [f"volumes: [{{name: v, {source}}}]" for source in [
    "secret: {secretName: NAME}", "projected: {sources: [{secret: {name: NAME}}]}", "azureFile: {secretName: NAME, shareName: s}",
    "csi: {driver: a.test, nodePublishSecretRef: {name: NAME}}", "cephfs: {monitors: [m], secretRef: {name: NAME}}",
    "cinder: {volumeID: v, secretRef: {name: NAME}}", "flexVolume: {driver: d, secretRef: {name: NAME}}",
    "rbd: {monitors: [m], image: i, secretRef: {name: NAME}}", "storageos: {volumeName: v, secretRef: {name: NAME}}",
    "scaleIO: {gateway: g, system: s, volumeName: v, secretRef: {name: NAME}}",
    "iscsi: {targetPortal: t, iqn: 'iqn.2020-01.test.a:b', lun: 0, secretRef: {name: NAME}}"]]
USES = [(HOME + "/secrets/NAME", use) for use in SECRET_USES] + [
    (HOME + "/configmaps/NAME", "volumes: [{name: v, configMap: {name: NAME}}]"),
    (HOME + "/configmaps/NAME", "volumes: [{name: v, projected: {sources: [{configMap: {name: NAME}}]}}]"),
    (HOME + "/configmaps/NAME", "containers: [{name: c, image: i, envFrom: [{configMapRef: {name: NAME}}]}]"),
    (CLAIMS + "/NAME", "volumes: [{name: v, persistentVolumeClaim: {claimName: NAME}}]"),
    (CLAIMS + "/NAME-v", f"volumes: [{{name: v, ephemeral: {{volumeClaimTemplate: {{spec: {CLAIM}}}}}}}]"),
    ("/apis/resource.k8s.io/v1/namespaces/grove/resourceclaims/NAME", "resourceClaims: [{name: r, resourceClaimName: NAME}]")]


def named(name, **spec):
    return {"metadata": {"name": name}, "spec": spec}


def pod(name, host, spec="", **metadata):
    given = yaml.safe_load("{" + spec.replace("NAME", name) + "}")
    return {"metadata": {"name": name, **metadata}, "spec": {"nodeName": host, "containers": [{"name": "c", "image": "i"}], **given}}


def resource_slice(name, host):
    return named(name, driver="grove.test", nodeName=host, pool={"name": name, "resourceSliceCount": 1})


def set_up(cluster):
    """Gives each node one object of each kind, under the node's name. All other sections need this one."""
    cluster.namespace("grove")
    cluster.bind(OAK[0], "cluster-admin")
    cluster.create(STORAGE + "/csidrivers", named("grove.test", tokenRequests=[{"audience": "disks"}]))
    for name in "elm", "oak", "ash":
        cluster.create(NODES, named(name, taints=[{"key": "suspect", "effect": "NoSchedule"}]))
        cluster.create(LEASES, named(name))
        cluster.create(CSI_NODES, named(name, drivers=[]))
        cluster.create(SLICES, resource_slice(name, name))
        cluster.create(STORAGE + "/volumeattachments", named(name, attacher="a", nodeName=name, source={"persistentVolumeName": name}))
        cluster.create(HOME + "/serviceaccounts", {"metadata": {"name": name}})
        cluster.create(CLAIMS, named(name, volumeName=name, **CLAIM))
        secrets = {f"{step}SecretRef": {"namespace": "grove", "name": f"{name}-{step.lower()}"} for step in ("nodeStage", "controllerPublish")}
        cluster.create(VOLUMES, named(name, accessModes=["ReadWriteOnce"], capacity={"storage": "1"}, claimRef={"namespace": "grove", "name": name},
                                      csi={"driver": "grove.test", "volumeHandle": name, **secrets}))
        cluster.create(PODS, pod(name, name, "serviceAccountName: NAME, volumes: [{name: v, persistentVolumeClaim: {claimName: NAME}}]"))
    for path in VOLUMES, SLICES, STORAGE + "/volumeattachments":
        cluster.wait(200, ASH, "GET", path + "/ash")
    cluster.wait(200, OAK, "GET", PODS)


def rights(cluster):
    """Asks for each verb on each resource that either server might give to a node."""
    shared = {"": "nodes endpoints namespaces", "discovery.k8s.io": "endpointslices", "storage.k8s.io": "storageclasses",
              "networking.k8s.io": "servicecidrs networkpolicies ingresses ingressclasses"}
    resources = {(group, name) for rule in cluster.get(RBAC + "/clusterroles/system:node")["rules"]
                 for group in rule["apiGroups"] for name in rule["resources"]}
    resources |= {(group, name) for group, names in shared.items() for name in names.split()}
    resources |= {("metrics.k8s.io", "nodes"), ("events.k8s.io", "events"), ("", "nodes/proxy"), ("", "pods/exec"), ("", "pods/log")}

    def allowed(group, path, verbs):
        resource, _, subresource = path.partition("/")
        asked = {"group": group, "resource": resource, "subresource": subresource, "namespace": "kube-node-lease"}
        return [verb for verb in verbs.split() if cluster.create("/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", {
            "spec": {"resourceAttributes": asked | {"verb": verb}}}, who=ASH)["status"]["allowed"]]

    for group, name in sorted(resources):
        cluster.note(f"a node reads {group}/{name}", allowed(group, name, "get list watch"),
                     exception="a node's reads" if name in shared.get(group, "").split() else "")
        cluster.note(f"a node writes {group}/{name}", allowed(group, name, "create update patch delete deletecollection"),
                     exception="a node's volumes" if name == "persistentvolumes" else "")
    for path in "/api/v1/pods", "/api/v1/services", SLICES:
        cluster.refuses(node(""), "GET", path)
    cluster.refuses(ASH[0], "GET", PODS + "/ash")
    cluster.grant("system:node:fir", "[{apiGroups: [rbac.authorization.k8s.io], resources: [roles], verbs: [create]}]", "grove")
    cluster.refuses(node("fir"), "POST", RBAC + "/namespaces/grove/roles",
                    "{metadata: {name: r}, rules: [{apiGroups: [''], resources: [pods], verbs: [create]}]}")


def reads(cluster):
    for path in [f"{list_}/NAME" for list_ in (PODS, CLAIMS, VOLUMES, LEASES, CSI_NODES, SLICES, STORAGE + "/volumeattachments")] + [
            HOME + "/serviceaccounts/NAME", HOME + "/secrets?fieldSelector=metadata.name=NAME-nodestage",
            PODS + "?fieldSelector=metadata.name=NAME", "/api/v1/pods?fieldSelector=spec.nodeName=NAME", SLICES + "?fieldSelector=spec.nodeName=NAME"]:
        cluster.allows(ASH, "GET", path.replace("NAME", "ash"))
        cluster.refuses(ASH, "GET", path.replace("NAME", "elm"))
    for path in (CLAIMS + "/ash/status", PODS + "/ash/status", HOME + "/secrets/ash-controllerpublish", SLICES + "?fieldSelector=metadata.name=ash",
                 "/api/v1/secrets?fieldSelector=metadata.name=ash-nodestage", "/api/v1/pods?fieldSelector=spec.nodeName!=elm"):
        cluster.refuses(ASH, "GET", path)
    for path, agent in ("pods", "martlet-proxy"), ("persistentvolumeclaims", "martlet-node"):
        cluster.refuses(ASH, "GET", f"/api/v1/{path}?limit=1", exception="a node's reads", **{"User-Agent": agent})
    # The objects don't exist, so a node that may read them gets 404.
    for index, (path, use) in enumerate(USES):
        name = f"use-{index}"
        cluster.refuses(ASH, "GET", path.replace("NAME", name))
        cluster.create(PODS, pod(name, "ash", use))
        cluster.wait(404, ASH, "GET", path.replace("NAME", name))
    cluster.patch(PODS + "/use-0/ephemeralcontainers", "{spec: {ephemeralContainers: [{name: e, image: i, envFrom: [{secretRef: {name: late}}]}]}}")
    cluster.wait(404, ASH, "GET", HOME + "/secrets/late")
    cluster.create(PODS, pod("shown", "ash", "volumes: [{name: v, configMap: {name: NAME}}]", annotations=MIRROR))
    cluster.wait(200, ASH, "GET", PODS + "/shown")
    cluster.refuses(ASH, "GET", HOME + "/configmaps/shown")


def mirror_pods(cluster):
    own, other = ({"apiVersion": "v1", "kind": "Node", "name": name, "uid": cluster.get(f"{NODES}/{name}")["metadata"]["uid"],
                   "controller": True} for name in ("ash", "elm"))

    def mirror(spec="", **metadata):
        return pod("mirror", "ash", spec, **{"annotations": MIRROR, "ownerReferences": [own]} | metadata)

    for source in "hostPath: {path: /}", "projected: {sources: [{downwardAPI: {}}]}", "rbd: {monitors: [m], image: i}":
        cluster.allows(ASH, "POST", PODS, mirror(f"volumes: [{{name: v, {source}}}]"))
    for source in ("csi: {driver: a.test}", "glusterfs: {endpoints: e, path: p}", "projected: {sources: [{}]}",
                   "projected: {sources: [{serviceAccountToken: {path: t}}]}", "projected: {sources: [{clusterTrustBundle: {name: b, path: t}}]}"):
        cluster.refuses(ASH, "POST", PODS, mirror(f"volumes: [{{name: v, {source}}}]"))
    for spec in [use for _, use in USES] + ["nodeName: elm", "serviceAccountName: ash", "serviceAccount: ash",
                                            "resourceClaims: [{name: r, resourceClaimTemplateName: t}]"]:
        cluster.refuses(ASH, "POST", PODS, mirror(spec))
    changes = {"uid": other["uid"], "kind": "Pod", "apiVersion": "apps/v1", "controller": False, "blockOwnerDeletion": True}
    for owners in [[], [other], [own, other | {"controller": False}]] + [[own | {key: value}] for key, value in changes.items()]:
        cluster.refuses(ASH, "POST", PODS, mirror(ownerReferences=owners))
    cluster.refuses(ASH, "POST", PODS, mirror(annotations={}))
    cluster.create(PODS, mirror(), who=ASH)
    cluster.refuses(ASH, "PATCH", PODS + "/mirror/status", "{metadata: {annotations: null}}")
    cluster.refuses(ASH, "PATCH", PODS + "/ash/status", {"metadata": {"annotations": MIRROR}})


def own_objects(cluster):
    for who, own in (ASH, "ash"), (OAK, "oak"):
        for name, expect in (own, cluster.allows), ("elm", cluster.refuses):
            for path in f"{NODES}/{name}", f"{NODES}/{name}/status", f"{PODS}/{name}/status", f"{LEASES}/{name}", f"{CSI_NODES}/{name}":
                expect(who, "PATCH", path, "{metadata: {annotations: {a: b}}}")
            for path in PODS, LEASES, CSI_NODES, SLICES:
                expect(who, "DELETE", f"{path}/{name}")
            expect(who, "DELETE", f"{SLICES}?fieldSelector=spec.nodeName={name}")
            expect(who, "POST", SLICES, resource_slice("new", name))
            expect(who, "POST", f"{PODS}/{name}/eviction", {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}})
        for path in NODES, LEASES, CSI_NODES:
            cluster.refuses(who, "POST", path, named("yew"))
            cluster.refuses(who, "DELETE", path)
        cluster.refuses(who, "PUT", LEASES + "/yew", named("yew"))
        cluster.refuses(who, "POST", LEASES.replace("kube-node-lease", "grove"), named(own))
        cluster.refuses(who, "PATCH", f"{SLICES}/{own}", "{spec: {nodeName: elm}}")
        for path in f"{PODS}/{own}", f"{PODS}/{own}/resize", f"{PODS}/{own}/ephemeralcontainers", f"{CLAIMS}/{own}":
            cluster.refuses(who, "PATCH", path, "{}")
        cluster.refuses(who, "POST", f"{PODS}/{own}/binding", {"metadata": {"name": own}, "target": {"name": own}})
        cluster.refuses(who, "POST", CLAIMS, named("new", **CLAIM))
        for path in f"{CLAIMS}/{own}", CLAIMS, NODES + "/elm":
            cluster.refuses(who, "DELETE", path)
    # kube-apiserver reports success here, but deletes nothing.
    cluster.send(OAK, "DELETE", PODS + "?fieldSelector=spec.nodeName=elm")
    cluster.allows(OAK, "GET", PODS + "/elm", shows="metadata.deletionGracePeriodSeconds")


def node_objects(cluster):
    source = "spec: {configSource: {configMap: {namespace: grove, name: c, kubeletConfigKey: k}}}"
    labels = {"rack": True, "topology.kubernetes.io/zone": True, "a.node.kubernetes.io/b": True, "notk8s.io/a": True,
              "node-role.kubernetes.io/worker": False, "a.node-restriction.kubernetes.io/b": False, "k8s.io/a": False}
    for label, allowed in labels.items():
        cluster.tries(node("yew"), "POST", NODES, {"metadata": {"name": "yew", "labels": {label: "x"}}}, allowed=allowed)
    cluster.refuses(node("yew"), "POST", NODES, f"{{metadata: {{name: yew}}, {source}}}")
    cluster.refuses(ASH, "POST", NODES, named("ash"))
    for path in NODES + "/ash", NODES + "/ash/status":
        for label, allowed in labels.items():
            cluster.tries(ASH, "PATCH", path, {"metadata": {"labels": {label: "x"}}}, allowed=allowed)
        for change in "spec: {taints: null}", f"metadata: {{{OWNER}}}", source:
            cluster.refuses(ASH, "PATCH", path, f"{{{change}}}")
    cluster.refuses(ASH, "DELETE", NODES + "/ash")
    cluster.allows(OAK, "DELETE", NODES + "/oak")
    leave = {"User-Agent": "martlet-leave"}
    cluster.refuses(ASH, "DELETE", NODES + "/elm", **leave)
    cluster.refuses(ASH, "DELETE", NODES + "/ash", exception="a node that leaves", **leave)


def statuses(cluster):
    cluster.allows(ASH, "PATCH", CLAIMS + "/ash/status", "{status: {capacity: {storage: '2'}}}", shows="status.capacity")
    cluster.refuses(ASH, "PATCH", CLAIMS + "/elm/status", "{status: {capacity: {storage: '2'}}}")
    for change in ("status: {phase: Lost}", "spec: {volumeName: elm}", f"metadata: {{{OWNER}}}", "metadata: {finalizers: null}",
                   "metadata: {labels: {a: b}}", "metadata: {annotations: {a: b}}"):
        cluster.refuses(ASH, "PATCH", CLAIMS + "/ash/status", f"{{{change}}}")
    cluster.allows(ASH, "PATCH", PODS + "/ash/status", f"{{metadata: {{{OWNER}}}, spec: {{serviceAccountName: elm}}}}",
                   shows="metadata.ownerReferences spec.serviceAccountName")
    cluster.refuses(ASH, "PATCH", PODS + "/ash/status", "{metadata: {labels: {a: b}}}")
    cluster.create(PODS, pod("device", "ash", "resourceClaims: [{name: r, resourceClaimTemplateName: t}]"))
    claimed = "{status: {resourceClaimStatuses: [{name: r, resourceClaimName: c}]}}"
    cluster.refuses(ASH, "PATCH", PODS + "/device/status", claimed)
    cluster.patch(PODS + "/device/status", claimed)
    cluster.refuses(ASH, "PATCH", PODS + "/device/status", "{status: {resourceClaimStatuses: null}}", exception="a status without claims")


def tokens(cluster):
    def request(name, *audiences, **changes):
        bound = {"apiVersion": "v1", "kind": "Pod", "name": name, "uid": cluster.get(f"{PODS}/{name}")["metadata"]["uid"]}
        return {"spec": {"audiences": audiences, "boundObjectRef": bound | changes}}

    ash, elm = (f"{HOME}/serviceaccounts/{name}/token" for name in ("ash", "elm"))
    cluster.create(PODS, pod("quiet", "ash", "serviceAccountName: ash, automountServiceAccountToken: false, volumes: "
                                             "[{name: v, projected: {sources: [{serviceAccountToken: {path: t, audience: vault}}]}}]"))
    cluster.wait(201, ASH, "POST", ash, request("quiet", "vault"))
    for body in request("ash"), request("ash", "disks"):
        cluster.allows(ASH, "POST", ash, body)
    for body in ({"spec": {}}, request("quiet"), request("ash", "vault"), request("ash", "disks", "disks"), request("elm"),
                 request("ash", uid=""), request("ash", uid="1"), request("ash", kind="Node"), request("ash", apiVersion="v2")):
        cluster.refuses(ASH, "POST", ash, body)
    cluster.refuses(ASH, "POST", elm, request("ash"))
    cluster.refuses(OAK, "POST", elm, request("elm"))
    cluster.allows(OAK, "POST", HOME + "/serviceaccounts/oak/token", request("oak", "vault"))


def signing_requests(cluster):
    for signer in "kube-apiserver-client-kubelet", "kubelet-serving", "kube-apiserver-client":
        for names in "CN=system:node:ash", "CN=system:node:elm", "CN=system:node:ash/CN=system:node:elm", "CN=jane":
            body = named("ash", signerName="kubernetes.io/" + signer, usages=["client auth"], request=signing_request("O=system:nodes/" + names))
            cluster.tries(ASH, "POST", "/apis/certificates.k8s.io/v1/certificatesigningrequests", body, label=f"{signer} {names}",
                          allowed=names.endswith("ash") or signer == "kube-apiserver-client")


SECTIONS = [set_up, rights, reads, mirror_pods, own_objects, node_objects, statuses, tokens, signing_requests]
