"""What a company runs beside its cluster, on the loopback: OpenID providers and webhooks.

`Company.real` is oidc-provider-mock. `Issuer` does what that one can't: it signs any claims, rotates keys, goes down,
checks PKCE, and gives refresh tokens that are good once.
"""

import base64
import hashlib
import json
import logging
import secrets
import ssl
import subprocess
import threading
import time
import urllib.parse
import warnings

import flask
import httpx
import oidc_provider_mock
from joserfc import jwk, jws
from werkzeug.serving import make_server

logging.disable(logging.CRITICAL)
warnings.simplefilter("ignore")
CURVES = {"ES256": "P-256", "ES384": "P-384", "ES512": "P-521"}


def encode(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def part(token, index):
    return json.loads(base64.urlsafe_b64decode(token.split(".")[index] + "=="))


class Issuer:
    def __init__(self, url, rsa):
        self.url, self.is_up = url, True
        self.keys = {"rsa": rsa, **{name: jwk.ECKey.generate_key(curve) for name, curve in CURVES.items()}}
        self.codes, self.refresh_tokens, self.renewals = {}, set(), 0
        # Claims that override those of the next sign-in's token, and that token's lifetime in seconds.
        self.changes, self.life = {}, 3600

    def token(self, alg="RS256", kid=None, key=None, **changes):
        """Returns a signed ID token. `changes` override its claims, and a claim that is None is left out."""
        claims = {"iss": self.url, "sub": "ann", "aud": "cluster", "exp": int(time.time()) + 3600, **changes}
        body = json.dumps({name: value for name, value in claims.items() if value is not None})
        kid = (alg if alg in CURVES else "rsa") if kid is None else kid
        return jws.serialize_compact({"alg": alg, "kid": kid}, body, key or self.keys[kid], algorithms=[alg])

    def answer(self, path):
        query, form = flask.request.args, flask.request.form
        if not self.is_up:
            return "down for maintenance", 503
        if path == "keys":
            return {"keys": [key.as_dict(private=False, kid=kid) for kid, key in self.keys.items()]}
        if path == "authorize":
            code = secrets.token_hex()
            self.codes[code] = query.to_dict()
            return flask.redirect(f"{query['redirect_uri']}?code={code}&state={query['state']}")
        if path == "token":
            return self.redeem(form) if "code" in form else self.refresh(form)
        places = {"jwks_uri": "keys", "authorization_endpoint": "authorize", "token_endpoint": "token"}
        return {"issuer": self.url, **{name: f"{self.url}/{place}" for name, place in places.items()}}

    def redeem(self, form):
        asked = self.codes.pop(form["code"], {})
        challenge = encode(hashlib.sha256(form["code_verifier"].encode()).digest())
        shown = {"code_challenge": challenge, "code_challenge_method": "S256"}
        shown |= {name: form[name] for name in ("client_id", "redirect_uri")}
        if not shown.items() <= asked.items() or not 43 <= len(form["code_verifier"]) <= 128:
            return {"error": "invalid_grant"}, 400
        return self.tokens(**{"nonce": asked["nonce"], "exp": int(time.time()) + self.life, **self.changes})

    def refresh(self, form):
        self.renewals += 1
        if form["refresh_token"] not in self.refresh_tokens:
            return {"error": "invalid_grant"}, 400
        self.refresh_tokens.remove(form["refresh_token"])
        return self.tokens(groups=["renewed"])

    def tokens(self, **claims):
        refresh_token = secrets.token_hex()
        self.refresh_tokens.add(refresh_token)
        return {"id_token": self.token(**claims), "refresh_token": refresh_token}


class Company:
    def __init__(self, folder):
        self.folder, self.ca = folder, folder / "company.crt"
        command = """openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout company.key
            -out company.crt -subj /CN=company -addext subjectAltName=IP:127.0.0.1"""
        subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)
        application = flask.Flask(__name__)
        application.post("/hooks/<name>/<caller>")(self.hook)
        application.route("/<name>/<path:path>", methods=["GET", "POST"])(
            lambda name, path: self.issuers[name].answer(path)
        )
        self.url, self.real = self.serve(application), self.serve(oidc_provider_mock.app(require_nonce=True))
        rsa = jwk.RSAKey.generate_key(2048)
        self.issuers = {name: Issuer(f"{self.url}/{name}", rsa) for name in ("plain", "rules", "late")}
        self.client = httpx.Client(verify=ssl.create_default_context(cafile=self.ca), trust_env=False, timeout=90)
        # (webhook, API server, body)
        self.calls = []
        self.takes_events, self.refused_batches = True, 0

    def serve(self, application):
        files = (str(self.ca), str(self.folder / "company.key"))
        server = make_server("127.0.0.1", 0, application, threaded=True, ssl_context=files)
        # A browser opens connections that it doesn't use. Their handshakes must not hold up the others.
        server.socket.do_handshake_on_connect = False
        threading.Thread(target=server.serve_forever, daemon=True).start()
        return f"https://127.0.0.1:{server.port}"

    def real_token(self, client, subject, **claims):
        """Signs in at oidc-provider-mock, and returns the ID token."""
        self.client.put(f"{self.real}/users/{subject}", json=claims).raise_for_status()
        back = {"redirect_uri": self.url}
        query = {"client_id": client, "response_type": "code", "scope": "openid email", "nonce": secrets.token_hex()}
        answer = self.client.post(f"{self.real}/oauth2/authorize", params=query | back, data={"sub": subject})
        form = {"grant_type": "authorization_code", "code": query_of(answer.headers["Location"])["code"], **back}
        return self.client.post(f"{self.real}/oauth2/token", data=form, auth=(client, "secret")).json()["id_token"]

    def write(self, name, document):
        (self.folder / "new").write_text(json.dumps(document))
        return str((self.folder / "new").rename(self.folder / name))

    def configuration(self, name, kind, **fields):
        return self.write(name, {"apiVersion": "apiserver.config.k8s.io/v1", "kind": f"{kind}Configuration", **fields})

    def trust(self, url, prefix=""):
        """Returns an entry for the `jwt` list of an AuthenticationConfiguration, which trusts the issuer at `url`."""
        return {
            "issuer": {"url": url, "audiences": ["cluster"], "certificateAuthority": self.ca.read_text()},
            "claimMappings": {
                "username": {"claim": "sub", "prefix": prefix},
                "groups": {"claim": "groups", "prefix": prefix},
            },
        }

    def kubeconfig(self, name, caller):
        cluster = {"server": f"{self.url}/hooks/{name}/{caller}", "certificate-authority": self.ca.name}
        document = {
            "clusters": [{"name": "it", "cluster": cluster}],
            "users": [{"name": "it", "user": {"token": "sesame"}}],
            "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}],
        }
        return self.write(
            f"{name}-{caller}", {"apiVersion": "v1", "kind": "Config", "current-context": "it"} | document
        )

    def bodies(self, name, caller):
        return [body for *place, body in self.calls if place == [name, caller]]

    def hook(self, name, caller):
        body = flask.request.get_json(force=True)
        if flask.request.headers.get("Authorization") != "Bearer sesame":
            return "who is this?", 401
        if name == "audit" and not self.takes_events:
            self.refused_batches += 1
            return "later", 503
        self.calls.append((name, caller, body))
        if name == "audit":
            return ""
        status = (whose if name == "tokens" else may)(body["spec"])
        return ("broken", 400) if status is None else {**body, "status": status}


def query_of(url):
    return dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(url).query))


def whose(spec):
    user = {"username": "hook", "uid": "7", "groups": ["system:authenticated", "ops"], "extra": {"floor": ["3"]}}
    return {
        "good": {"authenticated": True, "user": user},
        "for-vault": {"authenticated": True, "user": user, "audiences": ["vault"]},
        "locked": {"authenticated": False, "user": user, "error": "the account is locked"},
        "broken": None,
    }.get(spec["token"], {})


def may(spec):
    """The authorization webhook's decision. The object's name, or else the namespace's, selects it."""
    about = spec.get("resourceAttributes", {})
    answers = {
        "allow": {"allowed": True, "reason": "on call"},
        "deny": {"allowed": False, "denied": True, "reason": "frozen"},
        "both": {"allowed": True, "denied": True},
        "broken": None,
    }
    return answers.get(about.get("name"), answers.get(about.get("namespace"), {"allowed": False}))
