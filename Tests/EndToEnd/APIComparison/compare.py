"""Sends the same requests to kube-apiserver 1.34 and to Martlet's API server, each on a store of its own.

    compare.py MARTLET

Fails on a kind of difference that Docs/Reference/APIFields.md doesn't list, and on a listed kind that no longer occurs.
The same servers then get the cases of identities.py.
"""

import collections
import concurrent.futures
import json
import pathlib
import sys

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "Scripts/prepare"))
import api_servers
import cases
import custom_cases
import differences
import edge_cases
import identities
from session import Session, documented


def answers(is_real):
    with api_servers.Servers(sys.argv[1]) as servers:
        server = identities.start(servers, is_real)
        session = Session(server.port)
        cases.prepare(session)
        # kube-apiserver delays creates during a CRD's first five seconds, so create the CRDs before the other cases run.
        custom_cases.prepare(session, servers)
        for section in cases.SECTIONS + custom_cases.SECTIONS + edge_cases.SECTIONS:
            section(session)
        return session.answers, identities.outcomes(server.port, is_real)


def real_answers():
    try:
        return answers(True)
    except (AssertionError, KeyError, StopIteration):
        # On a busy machine, kube-apiserver ends a watch whose cache takes 3 s to catch up.
        return answers(True)


def main():
    with concurrent.futures.ThreadPoolExecutor() as pool:
        pending = pool.submit(real_answers)
        (ours, our_outcomes), (real, real_outcomes) = answers(False), pending.result()
    kinds, seen = documented("Differences in responses"), collections.Counter()
    for label in real:
        for kind, path, theirs, mine in differences.between(real[label], ours[label]):
            seen[kind] += 1
            if kind not in kinds:
                print(f"{label}: {path}\n  kube-apiserver {json.dumps(theirs):.400}\n  Martlet        {json.dumps(mine):.400}")
    print(f"{len(real)} requests; differences: {dict(seen)}")
    guards_agree = identities.agree(real_outcomes, our_outcomes)
    if set(seen) != kinds:
        sys.exit(f"not in Docs/Reference/APIFields.md: {set(seen) - kinds}; documented, but not seen: {kinds - set(seen)}")
    sys.exit(not guards_agree)


main()
