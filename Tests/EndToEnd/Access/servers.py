"""Martlet's API server and, if asked for, kube-apiserver beside it with the same flags."""

import contextlib
import ssl

import httpx
from chromium import eventually
from real_kubernetes import Kubernetes
from testkit.processes import kill_process, start_process

AUTHENTICATION = "/apis/authentication.k8s.io/v1"


class APIClient:
    """A client of one API server."""

    def __init__(self, name, port, pki):
        self.name, self.admin = name, (pki / "admin.token").read_text().strip()
        tls = ssl.create_default_context(cafile=pki / "ca.crt")
        self.client = httpx.Client(base_url=f"https://127.0.0.1:{port}", verify=tls, trust_env=False, timeout=90)

    def send(self, path, body=None, token=None, **headers):
        """Sends a GET, or a POST if there is a body. The default token is the administrator's; an empty one is anonymous."""
        if token != "":
            headers["Authorization"] = f"Bearer {token or self.admin}"
        return self.client.request("GET" if body is None else "POST", path, json=body, headers=headers)

    def create(self, path, body):
        return self.send(path, body).raise_for_status().json()

    def is_ready(self):
        with contextlib.suppress(httpx.TransportError):
            return self.send("/readyz").is_success and self.send("/api/v1/namespaces/default").is_success

    def user(self, token):
        """Returns the user that the token authenticates, or None for a 401."""
        answer = self.send(f"{AUTHENTICATION}/selfsubjectreviews", {}, token)
        return None if answer.status_code == 401 else answer.raise_for_status().json()["status"]["userInfo"]

    def review(self, token, *audiences):
        return self.create(f"{AUTHENTICATION}/tokenreviews", {"spec": {"token": token, "audiences": audiences}})[
            "status"
        ]

    def account_token(self, *audiences):
        accounts = "/api/v1/namespaces/default/serviceaccounts"
        self.send(accounts, {"metadata": {"name": "robot"}})
        return self.create(f"{accounts}/robot/token", {"spec": {"audiences": audiences}})["status"]["token"]


class ComparedServers(contextlib.ExitStack):
    def __init__(self, martlet, folder, has_peer):
        super().__init__()
        self.martlet, self.folder, self.all = martlet, folder, []
        self.names = ["martlet", "kubernetes"] if has_peer else ["martlet"]
        self.kubernetes = Kubernetes(folder / "servers", 0)
        self.kubernetes.prepare()

    def launch(self, name, *command):
        process = start_process(command, self.folder / f"{name}.log", cwd=self.folder)
        self.callback(kill_process, process)
        return process

    def log(self, name="martlet"):
        return (self.folder / f"{name}.log").read_text()

    def start(self, flags):
        """Restarts the servers, each with `flags(name)`. The stores keep their data from one start to the next."""
        self.close()
        self.all = []
        for index, name in enumerate(self.names):
            port = self.kubernetes.port = 7000 + 10 * index
            store, peer = (f"http://127.0.0.1:{port + offset}" for offset in (1, 2))
            urls = [f"--listen-client-urls={store}", f"--advertise-client-urls={store}", f"--listen-peer-urls={peer}"]
            self.launch(f"{name}-store", self.martlet, "store", f"--data-dir={name}-store", *urls)
            command = self.kubernetes.api_server(store, *flags(name))
            mode = command.index("--authorization-mode")
            del command[mode : mode + 2]
            if name == "martlet":
                command[:1] = [self.martlet, "apiserver", "--emulated-version=1.34"]
            self.all.append(self.ready(self.launch(name, *command), APIClient(name, port, self.kubernetes.pki)))

    def ready(self, process, server):
        eventually(f"{server.name} is ready", lambda: process.poll() is not None or server.is_ready(), seconds=300)
        assert process.poll() is None, self.log(server.name)[-2000:]
        return server

    def same(self, question):
        """Calls `question` with each server, asserts that the results are equal, and returns the result."""
        answers = [question(server) for server in self.all]
        assert answers[0] == answers[-1], answers
        return answers[0]

    def until(self, what, condition):
        eventually(what, lambda: all(condition(server) for server in self.all))

    def user(self, token):
        return self.same(lambda server: server.user(token))

    def status(self, *request, **more):
        return self.same(lambda server: server.send(*request, **more).status_code)

    def create(self, path, name, **fields):
        assert self.status(path, {"metadata": {"name": name}, **fields}) == 201

    def refuse(self, token, reason):
        """Asserts that all servers refuse the token, and that Martlet's TokenReview gives `reason`."""
        assert self.user(token) is None, reason
        assert reason in (error := self.all[0].review(token)["error"]), (reason, error)
