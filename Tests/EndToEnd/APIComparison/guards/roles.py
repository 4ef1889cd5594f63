"""RBAC and impersonation: who is who, and who may hand out which rights."""

import urllib.parse

from identities import ANONYMOUS, RBAC, ROOT_USER
from session import APPLY

SELF = "/apis/authentication.k8s.io/v1/selfsubjectreviews"
# Unicode calls the two names of each pair equivalent. The last pair also has one length in bytes.
SPELLINGS = [("Kai", "\u212aai"), ("zo\u00eb", "zoe\u0308"), ("q\u0323\u0307", "q\u0307\u0323")]


def role(name, verb, resource, group="", **more):
    return {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": {"name": name},
            "rules": [{"verbs": [verb], "resources": [resource], "apiGroups": [group]} | more]}


def binding(name, role_name, user, kind="Role"):
    return {"metadata": {"name": name}, "roleRef": {"kind": kind, "name": role_name}, "subjects": [{"kind": "User", "name": user}]}


def spellings(cluster):
    namespace = cluster.namespace("spellings")
    core, rbac = f"/api/v1/namespaces/{namespace}", f"{RBAC}/namespaces/{namespace}"
    for number, (name, other) in enumerate(SPELLINGS):
        cluster.bind(name, "view", namespace)
        cluster.bind(name, "view", namespace, kind="Group")
        cluster.grant(f"actor{number}", f"[{{apiGroups: [''], resources: [users], verbs: [impersonate], resourceNames: [{name}]}}]")
        # Each spelling names a role and a binding of its own.
        for spelling, resource in (name, "pods"), (other, "secrets"):
            cluster.create(rbac + "/roles", role(spelling, "list", resource))
            cluster.create(rbac + "/rolebindings", binding(spelling, spelling, f"lister{number}"))
            cluster.wait(200, f"lister{number}", "GET", f"{core}/{resource}")
        cluster.allows(f"lister{number}", "GET", core + "/pods")
        for spelling in name, other:
            for who in spelling, ("member", spelling):
                cluster.tries(who, "GET", core + "/pods", allowed=spelling == name)
            cluster.allows(f"actor{number}", "POST", "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", {"spec": {
                "resourceAttributes": {"verb": "impersonate", "resource": "users", "name": spelling}}}, shows="status.allowed")
            cluster.allows(ROOT_USER, "GET", f"{rbac}/roles?fieldSelector=metadata.name={urllib.parse.quote(spelling)}",
                           shows="items.0.rules items.1")
        path = f"{rbac}/rolebindings/{urllib.parse.quote(name)}"
        cluster.refuses(ROOT_USER, "PATCH", path, {"roleRef": {"name": other}})
        cluster.refuses(ROOT_USER, "PUT", path, binding(other, name, "anybody"))
        cluster.refuses(ROOT_USER, "PATCH", path, {"metadata": {"name": other}})
        for spelling in name, other:
            cluster.allows(ROOT_USER, "PATCH", path, {"subjects": [{"kind": "User", "name": spelling}]}, shows="subjects", dry=False)
    for name in "a/\u0308b", "a%\u0308":
        cluster.refuses("admin", "POST", rbac + "/roles", role(name, "get", "pods"))


def escalation(cluster):
    namespace = cluster.namespace("escalation")
    roles, bindings = f"{RBAC}/namespaces/{namespace}/roles", f"{RBAC}/namespaces/{namespace}/rolebindings"
    cluster.grant("delegate", """[
        {apiGroups: [rbac.authorization.k8s.io], resources: [roles, rolebindings], verbs: [create, update, patch]},
        {apiGroups: [rbac.authorization.k8s.io], resources: [roles], verbs: [escalate], resourceNames: [free]},
        {apiGroups: [rbac.authorization.k8s.io], resources: [clusterroles], verbs: [bind], resourceNames: [view]},
        {apiGroups: [""], resources: [secrets], verbs: [get], resourceNames: ["", Key]}]""", namespace)
    for who in "edit", "admin", "delegate":
        for body in [role("free", "*", "*", "*"), role("a", "get", "secrets"), role("a", "delete", "limitranges"),
                     role("a", "patch", "*/scale", "apps"), role("a", "get", "secrets", resourceNames=["Key"]),
                     role("a", "get", "secrets", resourceNames=["Key", "\u212aey"])]:
            path = f"{roles}/{body['metadata']['name']}"
            cluster.tries(who, "POST", roles, body)
            cluster.tries(who, "PUT", path, body)
            cluster.tries(who, "PATCH", path + "?fieldManager=a", body, APPLY)
        for name in "view", "admin", "cluster-admin", "absent":
            cluster.tries(who, "POST", bindings, binding("a", name, who, "ClusterRole"))


def impersonation(cluster):
    from_account = cluster.account(namespace := cluster.namespace("impersonation"), "edit")
    account = f"system:serviceaccount:{namespace}:"
    cluster.allows(from_account, "POST", SELF, {}, shows="status", **{"Impersonate-User": account + "other"})
    for name in account + "Other", account + "a:b", account, "system:serviceaccount:default:default", "ann":
        cluster.refuses(from_account, "POST", SELF, {}, **{"Impersonate-User": name})
    for header in "Group", "Uid", "Extra-Scope":
        cluster.refuses(from_account, "POST", SELF, {}, **{"Impersonate-User": account + "other", f"Impersonate-{header}": "a"})
    cluster.refuses(ANONYMOUS, "POST", SELF, {}, **{"Impersonate-User": "ann"})
    for who in account + "Other", ("system:anonymous", "system:authenticated"), ("ann", "system:unauthenticated"):
        cluster.tries(who, "POST", SELF, {}, shows="status")


SECTIONS = [spellings, escalation, impersonation]
