"""A PostgreSQL cluster that Patroni keeps available, with its state in the store under test.

Two nodes; one member of the store is killed while they work, then the primary: the other takes over and nothing that
was committed is missing. Usage: patroni.py MEMBER-PID ENDPOINT...
"""
import glob
import json
import os
import pathlib
import pwd
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request

import psycopg2

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
from testkit.polling import wait_until

victim, endpoints = int(sys.argv[1]), sys.argv[2:]
postgres = sorted(glob.glob("/usr/lib/postgresql/*/bin"))[-1]
user = pwd.getpwnam("postgres")
folder = pathlib.Path(tempfile.mkdtemp(prefix="patroni-"))
os.chown(folder, user.pw_uid, user.pw_gid)


def as_postgres():
    os.setgid(user.pw_gid)
    os.setuid(user.pw_uid)
    os.setsid()


class Node:
    def __init__(self, number):
        self.name, self.port, self.rest = f"node{number}", 5440 + number, 8008 + number
        configuration = {
            "scope": "demo", "name": self.name,
            "restapi": {"listen": f"127.0.0.1:{self.rest}", "connect_address": f"127.0.0.1:{self.rest}"},
            "etcd3": {"hosts": ",".join(endpoints)},
            "bootstrap": {
                "dcs": {"ttl": 20, "loop_wait": 2, "retry_timeout": 5, "synchronous_mode": True,
                        "postgresql": {"use_pg_rewind": False}},
                "initdb": ["no-sync", {"auth": "trust"}, {"encoding": "UTF8"}],
            },
            "postgresql": {
                "listen": f"127.0.0.1:{self.port}", "connect_address": f"127.0.0.1:{self.port}",
                "data_dir": str(folder / self.name), "bin_dir": postgres,
                "pgpass": str(folder / f"{self.name}.pgpass"),
                "parameters": {"unix_socket_directories": str(folder)},
                "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust",
                           "local all all trust"],
                "authentication": {"superuser": {"username": "postgres", "password": "p"},
                                   "replication": {"username": "replicator", "password": "r"}},
            },
        }
        self.file = folder / f"{self.name}.json"
        self.file.write_text(json.dumps(configuration))
        self.log = open(folder / f"{self.name}.log", "w")

    def start(self):
        self.process = subprocess.Popen([sys.executable, "-m", "patroni", self.file], stdout=self.log, stderr=self.log, preexec_fn=as_postgres)

    def lives(self):
        return getattr(self, "process", None) is None or self.process.poll() is None

    def kill(self):
        """Patroni and its PostgreSQL at once, as when the machine goes."""
        try:
            pid = int((folder / self.name / "postmaster.pid").read_text().split()[0])
            os.kill(pid, signal.SIGKILL)
        except (OSError, IndexError):
            pass
        self.process.kill()
        self.process.wait()
        self.process = None

    def role(self):
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.rest}/patroni", timeout=2) as answer:
                state = json.load(answer)
            return state["role"] if state["state"] == "running" else state["state"]
        except (OSError, KeyError, ValueError):
            return "away"

    def query(self, text):
        connection = psycopg2.connect(host="127.0.0.1", port=self.port, user="postgres", dbname="postgres",
                                      connect_timeout=3)
        connection.autocommit = True
        try:
            with connection.cursor() as cursor:
                cursor.execute(text)
                return cursor.fetchall() if cursor.description else None
        finally:
            connection.close()


def wait(what, condition, seconds=90):
    def holds():
        assert all(node.lives() for node in nodes)
        return condition()

    begin = time.monotonic()
    try:
        wait_until(what, holds, seconds, (psycopg2.Error,))
    except AssertionError:
        for node in nodes:
            print(f"--- {node.name}", *open(folder / f"{node.name}.log").readlines()[-15:], sep="", file=sys.stderr)
        raise SystemExit(f"{what}: no")
    print(f"{what}: yes", flush=True)
    print(f"  after {time.monotonic() - begin:.1f} s", file=sys.stderr)


def is_primary(node):
    return node.role() in ("primary", "master")


nodes = [Node(0), Node(1)]
first, second = nodes
try:
    first.start()
    wait("the first node becomes the primary", lambda: is_primary(first))
    second.start()
    wait("the second follows, synchronously",
         lambda: first.query("select count(*) from pg_stat_replication where sync_state = 'sync'") == [(1,)])
    first.query("create table rows (n int)")
    first.query("insert into rows select generate_series(1, 1000)")
    os.kill(victim, signal.SIGKILL)
    for n in range(30):  # longer than the primary's lease
        first.query(f"insert into rows values ({2000 + n})")
        time.sleep(1)
    wait("the primary stays one without a member of the store", lambda: is_primary(first), 1)
    first.kill()
    wait("the second takes over", lambda: is_primary(second))
    wait("with every row", lambda: second.query("select count(*) from rows") == [(1030,)])
    first.start()
    wait("the first comes back as a replica", lambda: first.role() == "replica")
    wait("and follows", lambda: first.query("select count(*) from rows") == [(1030,)])
finally:
    for node in nodes:
        if getattr(node, "process", None):
            node.kill()
    shutil.rmtree(folder, ignore_errors=True)
