"""The access flags of `martlet up` also apply at an API server that was started without them. Also the web UI's sign-in there."""

import concurrent.futures
import json
import time

from api_cases import audit_flags, authorization, events, maps
from chromium import eventually
from company import part, query_of
from joserfc import jwk, jwt
from sign_in_cases import OWN_PAGE, sign_in

# The port of the API server that is started without access flags.
PORT = 6444
PAGE = f"https://127.0.0.1:{PORT}/ui/"


def trust(company, url):
    return company.configuration("authentication", "Authentication", jwt=[company.trust(url)])


def flags(company):
    (company.folder / "secret").write_text("")
    return [
        f"--ui-oidc-client-secret-file={company.folder / 'secret'}",
        f"--authentication-config={trust(company, company.issuers['plain'].url)}",
        f"--authorization-config={authorization(company, 'up')}",
        f"--authentication-token-webhook-config-file={company.kubeconfig('tokens', 'up')}",
        "--service-account-signing-algorithm=RS256",
        *audit_flags(company, "up"),
    ]


def press(page, text):
    """Clicks a button that navigates away from the page."""
    button = f"[...document.querySelectorAll('button')].find((button) => button.innerText.startsWith('{text}'))"
    page.until(f"((button) => button && setTimeout(() => button.click()))({button})")


def attempt(cluster, company):
    """Starts a sign-in at the OpenID provider as the page does, and returns the authorization code and the PKCE verifier."""
    begun = json.loads(cluster.send("POST", "/ui/provider", None, {**OWN_PAGE, "Martlet-Key": "none"}).body)
    return {
        "code": query_of(company.client.get(begun["url"]).headers["Location"])["code"],
        "verifier": begun["verifier"],
    }


def another_server_has_the_settings(cluster, other, company, page):
    assert other.user(company.issuers["plain"].token())["username"] == "ann"
    fetches = [line for line in other.send("/metrics").text.splitlines() if "_jwks_fetch_last_" in line]
    assert all(any(label in line for line in fetches) for label in ('result="success"', '{hash="sha256:')), fetches
    assert [other.send(maps(name), token="good").status_code for name in ("allow", "audited")] == [200, 403]
    eventually("the audit event", lambda: events(company, "up"))
    token = other.account_token()
    assert part(token, 0)["alg"] == "RS256"
    published = jwk.KeySet.import_key_set(cluster.call("GET", "/openid/v1/jwks"))
    assert jwt.decode(token, published).claims["sub"] == "system:serviceaccount:default:robot"


def a_code_is_good_once_and_for_its_own_sign_in(cluster, other, company, page):
    first, second, third = (attempt(cluster, company) for _ in range(3))
    assert [sign_in(cluster, PORT, **first).status for _ in range(2)] == [200, 401]
    assert b"invalid_grant" in sign_in(cluster, PORT, code=second["code"], verifier=first["verifier"]).body
    company.issuers["plain"].changes = {"nonce": "another"}
    assert b"nonce" in sign_in(cluster, PORT, **third).body
    company.issuers["plain"].changes = {}


def one_server_renews_an_expired_token(cluster, other, company, page):
    plain = company.issuers["plain"]

    def short_session():
        # On a busy machine the token may expire before the sign-in completes.
        return eventually("a session", lambda: getattr(sign_in(cluster, **attempt(cluster, company)), "own", None))

    plain.life = 2
    revoked = short_session()
    plain.refresh_tokens.clear()
    session = short_session()
    time.sleep(plain.life)
    plain.life = 3600
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        answers = list(pool.map(lambda port: cluster.send("GET", "/ui/session", None, session, port), [6443, PORT] * 3))
    assert all(b'"renewed"' in answer.body for answer in answers) and plain.renewals == 1
    assert cluster.send("GET", "/ui/session", None, revoked).status == 401


def the_browser_signs_in_with_pkce(cluster, other, company, page):
    page.open(f"{PAGE}?code=foreign&state=foreign")
    page.see("it was not started in this tab")
    company.issuers["plain"].changes = {"aud": "wiki"}
    press(page, "Sign in with 127.0.0.1")
    page.see("expected an audience")
    company.issuers["plain"].changes = {"sub": "ann@example.com"}
    page.go("#/events")
    press(page, "Sign in with")
    page.see("ann@example.com", "Sign out")
    assert page.run("location.href") == f"{PAGE}#/events"
    assert ".eyJ" not in page.run("JSON.stringify([localStorage, sessionStorage, document.cookie])")


def the_browser_signs_in_at_a_real_provider(cluster, other, company, page):
    (company.folder / "secret").write_text("sesame\n")
    trust(company, company.real)
    eventually("the edit arrives", lambda: other.user(company.issuers["plain"].token()) is None)
    page.run("dispatchEvent(new Event('online'))")
    press(page, "Sign in with")
    press(page, "Deny")
    page.see("Signing in failed", "denied")
    press(page, "Sign in with")
    page.fill("input[name=sub]", "bob@example.com")
    press(page, "Authorize")
    page.see("bob@example.com", "Sign out")
    assert not page.faults, page.faults


CASES = [
    another_server_has_the_settings,
    a_code_is_good_once_and_for_its_own_sign_in,
    one_server_renews_an_expired_token,
    the_browser_signs_in_with_pkce,
    the_browser_signs_in_at_a_real_provider,
]
