#!/usr/bin/env python3
"""Tests the web page in Chromium, and its sign-in by plain HTTP, against a real cluster. Needs root.

Tests/EndToEnd/Browser/run.py .build/release/martlet

With SCREENSHOTS=FOLDER it saves pictures of the views there.
"""

import concurrent.futures
import json
import pathlib
import sys
import time

sys.dont_write_bytecode = True
import application_cases  # noqa: E402
import database_cases  # noqa: E402
import page_cases  # noqa: E402
import sign_in_cases  # noqa: E402
from chromium import Chromium  # noqa: E402
from page_cluster import PageCluster  # noqa: E402
from testkit.processes import enter_own_network  # noqa: E402

AUDIT_POLICY = {
    "apiVersion": "audit.k8s.io/v1",
    "kind": "Policy",
    "rules": [{"level": "RequestResponse", "nonResourceURLs": ["/ui/*"]}],
}


def run_cases(cases, *arguments):
    for case in cases:
        began = time.monotonic()
        case(*arguments)
        print(f"ok  {case.__name__.replace('_', ' ')} ({time.monotonic() - began:.1f} s)", flush=True)


def main():
    enter_own_network()
    cluster = PageCluster(
        pathlib.Path(sys.argv[1]).resolve(),
        "--api-port",
        "6443,6444",
        # Else each pod would change the browser's network, and Chromium would drop its connections at random moments.
        "--isolate-network",
        "--extra-config",
        "apiserver.audit-policy-file=policy.json",
        "--extra-config",
        "apiserver.audit-log-path=audit.log",
    )
    # The doctor would ask the name servers of the machine that runs the test.
    (cluster.folder / "resolv.conf").write_text("# none\n")
    cluster.flags += ["--resolv-conf", str(cluster.folder / "resolv.conf")]
    (cluster.folder / "policy.json").write_text(json.dumps(AUDIT_POLICY))
    with Chromium() as page, cluster, concurrent.futures.ThreadPoolExecutor() as pool:
        page_cases.prepare(cluster)
        # Beside the first cases in the browser, and over before one of those kills a server.
        signing_in = pool.submit(run_cases, sign_in_cases.CASES, cluster)
        killing = page_cases.CASES.index(page_cases.says_when_the_server_is_gone_and_comes_back)
        try:
            run_cases(page_cases.CASES[:killing], cluster, page)
            database_cases.prepare(cluster)
            run_cases(application_cases.CASES + database_cases.CASES, cluster, page)
            signing_in.result()
            run_cases(page_cases.CASES[killing:], cluster, page)
            assert not page.faults
        except BaseException:
            print(f"--- the page:\n{page.text()[:4000]}\n--- its faults:\n{page.faults}")
            raise


if __name__ == "__main__":
    main()
