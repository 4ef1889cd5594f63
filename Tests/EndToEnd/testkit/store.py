"""The flags and the JSON gateway of a store member, which Martlet and etcd have in common."""

import json
import urllib.request
from pathlib import Path
from typing import Any


def member_flags(name: str, data: str | Path, client: str, peer: str, cluster: str | None, listen_peer: str | None = None) -> list[str]:
    """Returns a member's name, data directory, URLs and `--initial-cluster`, which is left out if `cluster` is None.

    The member listens at the URLs that it advertises, except that `listen_peer` replaces `peer` for a member behind a relay.
    """
    return ["--name", name, "--data-dir", str(data), "--listen-client-urls", client, "--advertise-client-urls", client,
            "--listen-peer-urls", listen_peer or peer, "--initial-advertise-peer-urls", peer,
            *(["--initial-cluster", cluster] if cluster else [])]


def call_gateway(endpoint: str, method: str, request: dict[str, Any], seconds: float) -> Any:
    """Posts to a method such as `kv/range` at HOST:PORT, without TLS, and returns the response. An HTTP error is an `OSError`."""
    with urllib.request.urlopen(f"http://{endpoint}/v3/{method}", json.dumps(request).encode(), timeout=seconds) as response:
        return json.load(response)
