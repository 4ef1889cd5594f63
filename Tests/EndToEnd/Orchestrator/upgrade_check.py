"""`check-restart` holds an upgrade that would lock the administrators out, until that is mended or waived.

    upgrade_check.py BINARY

It needs root, and a network namespace of its own.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from testkit.cluster import LocalCluster

REASON = "ReservedGroupRefused"
martlet = os.path.abspath(sys.argv[1])


def run(*words):
    done = subprocess.run([martlet, *map(str, words)], capture_output=True, text=True, timeout=90, check=False)
    return done.returncode, done.stdout + done.stderr


with LocalCluster(martlet) as cluster:
    cluster.martlet = shutil.copy(martlet, cluster.folder / "martlet")
    cluster.start_up("--no-node", "--oidc-issuer-url=https://127.0.0.1:1", "--oidc-client-id=c", "--oidc-groups-claim=groups")
    check = "check-restart", "--pid", cluster.up.pid
    assert run(*check) == (0, ""), "this release already refuses the group"

    # The check never runs another user's program, so it must take that for an earlier release.
    os.chown(cluster.martlet, 65534, 65534)
    status, text = run(*check)
    assert status == 1 and "https://127.0.0.1:1" in text and f"MARTLET_WAIVE={REASON}" in text, text
    status, text = run("doctor", "upgrade", "--data-dir", cluster.data)
    assert status == 1 and REASON in text, text
    assert run(*check, "--waive", "AnotherReason")[0] == 1
    assert run(*check, "--waive", REASON)[0] == 0

    answer = cluster.api.send("POST", "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", {
        "metadata": {"name": "administrators"}, "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "Group", "name": "ops"}]})
    assert answer.status == 201, answer
    status, text = run(*check)
    assert status == 0 and REASON in text, text
