"""A signer of PodCertificateRequests, made of openssl."""

import base64
import ssl
import subprocess
import tempfile
import time
from pathlib import Path

from api import Object
from client import Client
from harness import scratch


def openssl(*arguments: str | Path, given: bytes = b"") -> str:
    return subprocess.run(["openssl", *arguments], input=given, check=True, capture_output=True).stdout.decode()


def _time(seconds: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def _status(condition_type: str, **fields: str) -> Object:
    condition = {"type": condition_type, "status": "True", "reason": "Policy", "message": "by the case",
                 "lastTransitionTime": _time(time.time())}
    return {"conditions": [condition], **fields}


class PodSigner:
    """Answers a request only when a case says so. `ca` is its certificate in PEM."""

    def __init__(self, api: Client, name: str) -> None:
        self.api, self.name = api, name
        self.folder = Path(tempfile.mkdtemp(dir=scratch()))
        self.ca = openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                          "-subj", "/CN=signer", "-keyout", self.folder / "ca.key")
        (self.folder / "ca.crt").write_text(self.ca)

    def open_requests(self) -> list[Object]:
        return [request for request in self.api.items("PodCertificateRequest")
                if request["spec"]["signerName"] == self.name and not request.get("status")]

    def sign(self, request: Object) -> tuple[str, Object]:
        """Returns a chain that is valid for a day, and the status that has it renewed after ten minutes."""
        leaf = openssl("x509", "-req", "-inform", "DER", "-subj", f"/CN={request['spec']['podName']}", "-days", "1",
                       "-CA", self.folder / "ca.crt", "-CAkey", self.folder / "ca.key",
                       given=base64.b64decode(request["spec"]["stubPKCS10Request"]))
        start, end = (ssl.cert_time_to_seconds(line.split("=")[1])
                      for line in openssl("x509", "-noout", "-dates", given=leaf.encode()).splitlines())
        return leaf + self.ca, _status("Issued", certificateChain=f"{leaf}a comment\n{self.ca}", notBefore=_time(start),
                                       beginRefreshAt=_time(start + 600), notAfter=_time(end))

    def issue(self, request: Object) -> str:
        """Returns the chain."""
        chain, status = self.sign(request)
        self._write(request, status)
        return chain

    def refuse(self, request: Object, condition_type: str) -> None:
        self._write(request, _status(condition_type))

    def _write(self, request: Object, status: Object) -> None:
        metadata = request["metadata"]
        self.api.patch("PodCertificateRequest", f"{metadata['name']}/status", {"status": status}, metadata["namespace"])
