"""Tokens and webhooks. Each function is a case, which holds for kube-apiserver too; they run in order."""

import concurrent.futures
import time

from chromium import eventually
from company import encode, part
from joserfc import jwk

KNOWN = "system:authenticated"
RBAC = "/apis/rbac.authorization.k8s.io/v1"
KEYS_URL = "https://keys.example.com/cluster"


def maps(namespace):
    return f"/api/v1/namespaces/{namespace}/configmaps"


def authentication(company, prefix="p:"):
    rules = company.trust(company.issuers["rules"].url)
    rules["issuer"] |= {"audiences": ["cluster", "other"], "audienceMatchPolicy": "MatchAny"}
    rules["claimValidationRules"] = [
        {"claim": "site", "requiredValue": "north"},
        {"expression": "claims.?level.orValue(2.0) / 2.0 >= 1.0", "message": "too junior"},
    ]
    rules["claimMappings"] = {
        "username": {"expression": "claims.sub.lowerAscii()"},
        "groups": {"expression": "claims.?roles.orValue('').split(',').map(r, r)"},
        "uid": {"claim": "sub"},
        "extra": [{"key": "example.com/team", "valueExpression": "claims.?org.team.orValue('')"}],
    }
    rules["userValidationRules"] = [
        {"expression": "user.groups.all(g, !g.startsWith('system:'))", "message": "reserved"}
    ]
    urls = [company.real, company.issuers["plain"].url, company.issuers["late"].url]
    jwt = [rules, *(company.trust(url, prefix) for url in urls)]
    anonymous = {"enabled": True, "conditions": [{"path": "/livez"}]}
    return company.configuration("authentication", "Authentication", jwt=jwt, anonymous=anonymous)


def authorization(company, caller, failure="Deny"):
    conditions = ["has(request.resourceAttributes)", "request.resourceAttributes.resource != 'secrets'"]
    webhook = {
        "timeout": "30s",
        "subjectAccessReviewVersion": "v1",
        "matchConditionSubjectAccessReviewVersion": "v1",
        "failurePolicy": failure,
        "connectionInfo": {"type": "KubeConfigFile", "kubeConfigFile": company.kubeconfig("access", caller)},
        "matchConditions": [{"expression": text} for text in conditions],
    }
    chain = [{"type": kind, "name": kind.lower()} for kind in ("Node", "Webhook", "RBAC")]
    chain[1]["webhook"] = webhook
    return company.configuration(f"authorization-{caller}", "Authorization", authorizers=chain)


def audit_flags(company, caller):
    rule = {"level": "Metadata", "namespaces": ["audited"], "omitStages": ["RequestReceived"]}
    policy = company.write("policy", {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [rule]})
    return [
        f"--audit-policy-file={policy}",
        f"--audit-webhook-config-file={company.kubeconfig('audit', caller)}",
        "--audit-webhook-batch-max-wait=100ms",
        "--audit-webhook-batch-max-size=2",
        "--audit-webhook-initial-backoff=200ms",
    ]


def events(company, caller):
    return [event for batch in company.bodies("audit", caller) for event in batch["items"]]


def a_provider_is_down_at_the_start(servers, company):
    late = company.issuers["late"]
    late.is_up = False
    servers.start(
        lambda name: [
            f"--authentication-config={authentication(company)}",
            f"--authorization-config={authorization(company, name)}",
            f"--authentication-token-webhook-config-file={company.kubeconfig('tokens', name)}",
            "--api-audiences=first,second",
            f"--service-account-jwks-uri={KEYS_URL}",
            *audit_flags(company, name),
        ]
    )
    assert servers.user(late.token()) is None
    eventually("the cause is logged", lambda: "down for maintenance" in servers.log())
    late.is_up = True
    for issuer in company.issuers.values():
        token = issuer.token(site="north")
        servers.until("the provider counts", lambda server, token=token: server.user(token))


def a_real_providers_tokens(servers, company):
    token = company.real_token("cluster", "bob", groups=["dev", "ops"])
    assert servers.user(token) == {"username": "p:bob", "groups": ["p:dev", "p:ops", KNOWN]}
    assert servers.same(lambda server: server.review(token))["audiences"] == ["first", "second"]
    assert not servers.same(lambda server: server.review(token, "vault").get("authenticated"))
    servers.refuse(company.real_token("wiki", "bob"), "audience")


def good_and_bad_tokens(servers, company):
    plain, now = company.issuers["plain"], int(time.time())
    rsa = plain.keys["rsa"]
    good = [{"alg": family + size} for family in ("RS", "PS", "ES") for size in ("256", "384", "512")]
    good += [{"aud": ["wiki", "cluster"]}, {"nbf": now + 30}, {"exp": now + 3600.5}, {"kid": "", "key": rsa}]
    for changes in good:
        assert servers.user(plain.token(**changes)) == {"username": "p:ann", "groups": [KNOWN]}, changes
    assert servers.user(plain.token(groups="one"))["groups"] == ["p:one", KNOWN]
    assert len(servers.user(plain.token(groups=[f"{n:036}" for n in range(200)]))["groups"]) == 201
    assert servers.user(plain.token(jti="x"))["extra"] == {"authentication.kubernetes.io/credential-id": ["JTI=x"]}
    head, body, signature = plain.token().split(".")
    for token, reason in [
        (encode(b'{"alg":"none"}') + f".{body}.", '"none"'),
        (plain.token("HS256", key=jwk.OctKey.generate_key()), '"HS256"'),
        (plain.token(aud="wiki"), "audience"),
        (plain.token(aud=None), "audience"),
        (plain.token(exp=now - 1), "expired"),
        (plain.token(exp=-1e30), "expired"),
        (plain.token(exp=None), "no expiry"),
        (plain.token(nbf=now + 3000), "not valid yet"),
        (plain.token(iss=plain.url + "/"), "not configured"),
        (plain.token(sub=None), "sub is missing"),
        (plain.token(sub=7), "not a string"),
        (plain.token(groups=["a", 1]), "list of strings"),
        (f"{head}.{body}", "invalid bearer token"),
    ]:
        servers.refuse(token, reason)
    forged = [f"{head}.{plain.token(sub='root').split('.')[1]}.{signature}", f"{head}.{body}."]
    forged.append(company.issuers["late"].token("ES256", iss=plain.url))
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda token: servers.refuse(token, "signature"), forged))


def claim_rules_and_mappings(servers, company):
    def token(site="north", **claims):
        return company.issuers["rules"].token(site=site, **claims)

    user = servers.user(token(sub="Ann", aud="other", roles="a,,b", org={"team": "red"}, level=3))
    assert user == {
        "username": "ann",
        "uid": "Ann",
        "groups": ["a", "b", KNOWN],
        "extra": {"example.com/team": ["red"]},
    }
    assert servers.user(token()) == {"username": "ann", "uid": "ann", "groups": [KNOWN]}
    servers.refuse(token("south"), "required claim site")
    servers.refuse(token(None), "required claim site")
    servers.refuse(token(level=1), "too junior")
    servers.refuse(token(level="high"), "resulted in error")
    servers.refuse(token(roles="system:masters"), "reserved")
    servers.refuse(token(sub=""), "empty")
    assert [servers.status(path, token="") for path in ("/livez", "/readyz", "/version")] == [200, 401, 401]


def keys_rotate(servers, company):
    late = company.issuers["late"]
    withdrawn = late.token(sub="old")
    late.keys = {"next": jwk.ECKey.generate_key("P-256")}
    assert servers.user(late.token("ES256", "next"))
    assert servers.user(withdrawn) is None
    late.is_up = False
    assert servers.user(late.token("ES256", "next", sub="meanwhile"))
    late.is_up = True


def the_token_webhook(servers, company):
    user = {"username": "hook", "uid": "7", "groups": [KNOWN, "ops"], "extra": {"floor": ["3"]}}
    assert servers.user("good") == servers.user("good") == user

    def asked(server):
        bodies = company.bodies("tokens", server.name)
        return [
            (body["apiVersion"], body["spec"]) for body in bodies if body["spec"]["token"] in ("good", server.admin)
        ]

    assert servers.same(asked) == [
        ("authentication.k8s.io/v1beta1", {"token": "good", "audiences": ["first", "second"]})
    ]
    assert servers.same(lambda server: server.review("for-vault", "vault", "bank"))["audiences"] == ["vault"]
    assert servers.same(lambda server: server.review("good", "vault").get("authenticated")) is None
    assert "the account is locked" in servers.same(lambda server: server.review("locked"))["error"]
    assert servers.user("for-vault") is servers.user("locked") is servers.user("unknown") is None
    servers.refuse("broken", "answered 400")


def audiences_and_the_keys_url(servers, company):
    assert servers.same(lambda server: part(server.account_token(), 1)["aud"]) == ["first", "second"]
    assert servers.same(lambda server: bool(server.user(server.account_token("second"))))
    assert servers.same(lambda server: server.user(server.account_token("https://kubernetes.default.svc"))) is None
    assert servers.same(lambda server: server.send("/.well-known/openid-configuration").json())["jwks_uri"] == KEYS_URL
    assert servers.same(lambda server: server.send("/openid/v1/jwks").json())["keys"][0]["alg"] == "RS256"


def the_authorization_webhook(servers, company):
    ann, boss = (company.issuers["plain"].token(sub=name) for name in ("ann", "boss"))
    role = {"kind": "ClusterRole", "name": "cluster-admin"}
    servers.create(f"{RBAC}/clusterrolebindings", "boss", roleRef=role, subjects=[{"kind": "User", "name": "p:boss"}])
    servers.until("the binding counts", lambda server: server.send(maps("other"), token=boss).is_success)
    for name, expected in {
        "allow": [200, 200, 200],
        "other": [403, 200, 200],
        "deny": [403, 403, 200],
        "both": [500, 500, 200],
        "broken": [500, 500, 200],
    }.items():
        assert [servers.status(maps(name), token=token) for token in (ann, boss, None)] == expected, name
    assert servers.same(lambda server: server.send(maps("deny"), token=boss).json()["message"]).endswith(": frozen")
    assert servers.status("/api/v1/namespaces/deny/secrets", token=boss) == 200, "a condition is false"
    assert servers.all[0].send("/ui/data/events?namespace=deny", token=boss).status_code == 403

    for _ in range(2):
        servers.status(maps("allow") + "?labelSelector=a%3Db,!c&fieldSelector=metadata.name%3Dx", token="good")
    specs = servers.same(
        lambda server: [body["spec"] for body in company.bodies("access", server.name) if "labelSelector" in str(body)]
    )
    assert len(specs) == 1 and specs[0]["extra"] == {"floor": ["3"]} and specs[0]["resourceAttributes"]["name"] == "x"
    assert specs[0]["resourceAttributes"]["labelSelector"]["requirements"][1] == {
        "key": "c",
        "operator": "DoesNotExist",
    }

    def review(user, *groups):
        about = {"verb": "get", "resource": "configmaps", "namespace": "default", "name": "deny"}
        body = {"spec": {"user": user, "groups": groups, "resourceAttributes": about}}
        path = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
        return servers.same(lambda server: server.create(path, body)["status"])

    assert review("p:boss") == {"allowed": False, "denied": True, "reason": "frozen"}
    assert review("system:node:n", "system:nodes")["denied"]
    container = {"name": "c", "image": "i", "envFrom": [{"configMapRef": {"name": "deny"}}]}
    pod = {"nodeName": "n", "serviceAccountName": "robot", "containers": [container]}
    servers.create("/api/v1/namespaces/default/pods", "p", spec=pod)
    eventually("Node allows before the webhook denies", lambda: review("system:node:n", "system:nodes")["allowed"])


def the_webhook_decides_impersonation_escalation_and_policies(servers, company):
    ann, boss = (company.issuers["plain"].token(sub=name) for name in ("ann", "boss"))
    assert servers.status("/api", token=ann, **{"Impersonate-User": "allow"}) == 200
    assert servers.status("/api", token=boss, **{"Impersonate-User": "deny"}) == 403
    servers.create("/api/v1/namespaces", "allow")
    servers.create(f"{RBAC}/clusterroles", "deny", rules=[{"verbs": ["get"], "apiGroups": [""], "resources": ["pods"]}])
    for role, expected in ("cluster-admin", 201), ("deny", 403):
        binding = {"metadata": {"generateName": "b-"}, "roleRef": {"kind": "ClusterRole", "name": role}}
        assert servers.status(f"{RBAC}/namespaces/allow/rolebindings", binding, ann) == expected

    group = "/apis/admissionregistration.k8s.io/v1"
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["podtemplates"]}
    check = "authorizer.group('').resource('pods').name(object.metadata.name).check('use').allowed()"
    policy = {"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": check}]}
    servers.create(f"{group}/validatingadmissionpolicies", "p", spec=policy)
    servers.create(
        f"{group}/validatingadmissionpolicybindings", "p", spec={"policyName": "p", "validationActions": ["Deny"]}
    )

    def create(server, name, token):
        body = {"metadata": {"name": name}, "template": {"spec": {"containers": [{"name": "c", "image": "i"}]}}}
        return server.send("/api/v1/namespaces/allow/podtemplates?dryRun=All", body, token).status_code

    servers.until("the policy refuses", lambda server: create(server, "deny", boss) == 422)
    assert servers.same(lambda server: create(server, "allow", ann)) == 201


def audit_events_outlast_an_outage(servers, company):
    company.takes_events = False
    for name in "abcde":
        servers.all[0].send(f"{maps('audited')}/{name}")
    eventually("a batch is refused", lambda: company.refused_batches)
    company.takes_events = True
    eventually("all arrive", lambda: len(events(company, "martlet")) == 5)
    assert [event["objectRef"]["name"] for event in events(company, "martlet")] == list("abcde")
    assert all(len(batch["items"]) <= 2 for batch in company.bodies("audit", "martlet"))
    company.calls.clear()
    servers.status(f"{maps('audited')}/deny", token="good")
    servers.until("the event arrives", lambda server: events(company, server.name))
    fields = ["annotations", "user", "objectRef", "level", "stage", "verb", "requestURI"]
    event = servers.same(lambda server: {name: events(company, server.name)[0][name] for name in fields})
    assert event["annotations"]["authorization.k8s.io/reason"] == "frozen" and event["user"]["username"] == "hook"


def files_are_reloaded(servers, company):
    plain = company.issuers["plain"]
    company.configuration("authentication", "Authentication", jwts=[])
    eventually("the mistake is logged", lambda: "jwts" in servers.log())
    assert servers.user(plain.token(sub="still"))["username"] == "p:still"
    authentication(company, prefix="")
    for server in servers.all:
        authorization(company, server.name, "NoOpinion")
    boss = plain.token(sub="p:boss")
    servers.until("both files count", lambda server: server.send(maps("broken"), token=boss).is_success)


def the_same_by_flags(servers, company):
    plain = company.issuers["plain"]
    servers.start(
        lambda name: [
            f"--oidc-issuer-url={plain.url}",
            f"--oidc-ca-file={company.ca}",
            "--oidc-client-id=cluster",
            "--oidc-username-claim=email",
            "--oidc-groups-claim=teams",
            "--oidc-groups-prefix=t:",
            "--oidc-required-claim=sub=ann",
            "--authorization-mode=Node,RBAC,Webhook",
            f"--authorization-webhook-config-file={company.kubeconfig('access', name)}",
        ]
    )
    ann = plain.token(email="ann@example.com", email_verified=True, teams=["red"])
    servers.until("the provider counts", lambda server: server.user(ann))
    assert servers.user(ann) == {"username": "ann@example.com", "groups": ["t:red", KNOWN]}
    servers.refuse(plain.token(email="a", email_verified=False), "email not verified")
    servers.refuse(plain.token(email="a", email_verified="true"), "email not verified")
    servers.refuse(plain.token(email="a", sub="bob"), "required claim sub")
    servers.refuse(plain.token("ES256", email="a"), '"ES256"')
    assert servers.status(maps("deny"), token=plain.token(email="p:boss")) == 200, "RBAC comes first"
    assert [servers.status(path, token=ann) for path in (maps("allow"), maps("broken"), "/metrics")] == [200, 500, 403]
    assert servers.same(lambda server: company.bodies("access", server.name)[-1]["spec"]) == {
        "user": "ann@example.com",
        "group": ["t:red", KNOWN],
        "nonResourceAttributes": {"path": "/metrics", "verb": "get"},
    }


CASES = [
    a_provider_is_down_at_the_start,
    a_real_providers_tokens,
    good_and_bad_tokens,
    claim_rules_and_mappings,
    keys_rotate,
    the_token_webhook,
    audiences_and_the_keys_url,
    the_authorization_webhook,
    the_webhook_decides_impersonation_escalation_and_policies,
    audit_events_outlast_an_outage,
    files_are_reloaded,
    the_same_by_flags,
]
