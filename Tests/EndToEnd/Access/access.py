"""Tests OpenID providers, the webhooks and the web UI's sign-in, in a network namespace of its own. Needs root.

.cache/venv/bin/python Tests/EndToEnd/Access/access.py .build/release/martlet [--peer]

With --peer, each request of `api_cases` also goes to kube-apiserver, which must give the same answer.
"""

import concurrent.futures
import pathlib
import sys
import tempfile

sys.dont_write_bytecode = True
sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
from testkit.paths import ROOT  # noqa: E402
from testkit.processes import enter_own_network  # noqa: E402

# This restarts the script, so it comes before the slow imports.
enter_own_network()
sys.path += [str(ROOT / "Tests/EndToEnd/Browser"), str(ROOT / "Scripts/prepare")]
import api_cases  # noqa: E402
import cluster_cases  # noqa: E402
from chromium import Chromium  # noqa: E402
from company import Company  # noqa: E402
from page_cluster import PageCluster  # noqa: E402
from run import run_cases  # noqa: E402
from servers import APIClient, ComparedServers  # noqa: E402

MARTLET = pathlib.Path(sys.argv[1]).resolve()


def single_servers(servers, company):
    run_cases(api_cases.CASES, servers, company)


def whole_cluster(servers, company):
    flags = ["--no-node", "--store-ports=2379", *cluster_cases.flags(company)]
    with Chromium() as page, PageCluster(MARTLET, *flags) as cluster:
        pki, port = cluster.data / "pki", cluster_cases.PORT
        (company.folder / "pki").symlink_to(pki)
        flags = ["--etcd-servers=http://127.0.0.1:2379", "--data-dir=.", f"--secure-port={port}"]
        process = servers.launch("martlet", MARTLET, "apiserver", "--follow-cluster-access", *flags)
        try:
            run_cases(cluster_cases.CASES, cluster, servers.ready(process, APIClient("martlet", port, pki)), company, page)
        except BaseException:
            print(f"--- the page:\n{page.text()[:2000]}\n--- its faults:\n{page.faults}")
            raise
        finally:
            servers.close()


def run(cases):
    with tempfile.TemporaryDirectory(prefix="martlet-access-") as name:
        folder = pathlib.Path(name)
        with ComparedServers(MARTLET, folder, "--peer" in sys.argv) as servers:
            try:
                cases(servers, Company(folder))
            except BaseException:
                for log in folder.glob("martlet.log"):
                    print(f"--- the API server's log:\n{log.read_text()[-2000:]}")
                raise


with concurrent.futures.ThreadPoolExecutor() as pool:
    beside = pool.submit(run, whole_cluster)
    try:
        run(single_servers)
    finally:
        beside.result()
