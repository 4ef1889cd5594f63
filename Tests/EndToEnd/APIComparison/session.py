"""An administrator's connection to one API server, which keeps the answers for the comparison."""

import dataclasses
import json
import re

import api_servers
import yaml
from testkit.client import APIClient
from testkit.paths import ROOT

MERGE, STRATEGIC = "application/merge-patch+json", "application/strategic-merge-patch+json"
JSON_PATCH, APPLY = "application/json-patch+json", "application/apply-patch+yaml"


def url(collection):
    """Returns the URL path of a collection such as `apps/v1/*/deployments`. The star stands for the cases' namespace."""
    return ("/api/" if collection.startswith("v1/") else "/apis/") + collection.replace("*", "namespaces/compared")


def documented(heading):
    """The first column of the table under a heading of Docs/Reference/APIFields.md."""
    section = (ROOT / "Docs/Reference/APIFields.md").read_text().split(f"## {heading}\n")[1].split("\n## ")[0]
    return set(re.findall(r"^\| (.+?) \|", section, re.MULTILINE)[1:])


@dataclasses.dataclass
class Answer:
    status: int
    body: object
    warnings: list = dataclasses.field(default_factory=list)
    # If the servers' statuses differ on purpose: the kind of that difference, and Martlet's status.
    differs: tuple = ()


class Session:
    def __init__(self, port):
        self.port, self.answers = port, {}
        self.api = APIClient(port, token="admin", seconds=120, keep_alive=True)
        self.watch = self.api.watch

    def send(self, method, path, body=None, content=api_servers.JSON, **headers):
        """Sends a request. A `str` body is parsed as YAML and sent as JSON; `bytes` are sent unchanged. A list repeats a header."""
        if body is not None and not isinstance(body, bytes):
            body = json.dumps(yaml.safe_load(body) if isinstance(body, str) else body).encode()
        response = self.api.send(method, path, body, {"User-Agent": "compare", "Content-Type": content} | headers)
        parse = {api_servers.JSON: json.loads, "application/yaml": yaml.safe_load}.get(response.headers["Content-Type"], bytes.decode)
        return Answer(response.status, parse(response.body), sorted(response.headers.get_all("Warning", [])))

    def note(self, label, answer):
        self.answers[f"{len(self.answers)} {label}"] = answer
        return answer.body

    def ask(self, method, path, body=None, content=api_servers.JSON, label=None, differs=(), **headers):
        answer = dataclasses.replace(self.send(method, path, body, content, **headers), differs=differs)
        return self.note(label or f"{method} {path} {body or ''} {headers or ''}", answer)

    def wait(self, status, *request):
        api_servers.wait_until(f"{status} for {request}", lambda: self.send(*request).status == status)
