"""Two nodes, their pods and a neighbour as network namespaces, with a real control plane and real proxies.

    unshare --net --mount python3 network_lab.py MARTLET FOLDER FAMILIES

FAMILIES are the cluster's: `4`, `4,6` or `6`. The checks use the last one.

The namespace in which this starts is the wire between them. Pods are wired as the node agent wires them, and their
sockets belong to this process, so that hundreds of connections are tried at once. Prints a line for each check.
"""

import contextlib
import ctypes
import errno
import functools
import http.client
import json
import os
import pathlib
import select
import signal
import socket
import ssl
import struct
import subprocess
import sys
import time

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1]))
from testkit.client import APIClient
from testkit.polling import wait_until
from testkit.processes import start_process

MARTLET, FOLDER = sys.argv[1:3]
FAMILIES = sys.argv[3].split(",")
V6 = FAMILIES[-1] == "6"
NEW_NETWORK = 0x40000000
SCTP = 132
libc = ctypes.CDLL(None, use_errno=True)
WIRE = os.open("/proc/self/ns/net", os.O_RDONLY)
processes = []


def each(v4):
    """An address or CIDR of the IPv4 plan in each family of the cluster."""
    address, _, length = v4.partition("/")
    a, b, c, d = (int(part) for part in address.split("."))
    v6 = socket.inet_ntop(socket.AF_INET6, struct.pack("!8H", 0xFD00, a, b, c, 0, 0, 0, d))
    v6 += {"": "", "0": "/8", "8": "/32", "12": "/112", "16": "/48", "24": "/64", "28": "/124", "32": "/128"}[length]
    return [v4 if family == "4" else v6 for family in FAMILIES]


def tested(v4):
    return each(v4)[-1]


def assign(v4, link):
    return "; ".join(f"address add {address} dev {link}" + " nodad" * (":" in address) for address in each(v4))


def route(v4, gateway, more=""):
    return "; ".join(f"route replace {block} via {via} {more}" for block, via in zip(each(v4), each(gateway)))


API = each("192.0.2.1")[0]
until = functools.partial(wait_until, seconds=60, interval=0.02)


def ip(commands):
    subprocess.run(["ip", "-batch", "-"], input=commands.replace("; ", "\n"), text=True, check=True)


def start(name, *arguments):
    processes.append(start_process([MARTLET, *arguments], f"{FOLDER}/{name}.log", preexec_fn=lambda: libc.prctl(1, signal.SIGKILL)))
    return processes[-1]


def log(name):
    with open(f"{FOLDER}/{name}.log") as file:
        return file.read()


# The machines


class Host:
    def __init__(self, name, address):
        self.name, self.address, self.addresses = name, tested(address), each(address)
        assert libc.unshare(NEW_NETWORK) == 0
        self.space = os.open("/proc/self/ns/net", os.O_RDONLY)
        self.path = f"/proc/{os.getpid()}/fd/{self.space}"
        libc.setns(WIRE, NEW_NETWORK)
        if V6:
            self.sysctl("ipv6/conf/default/accept_dad", 0)

    @contextlib.contextmanager
    def inside(self):
        assert libc.setns(self.space, NEW_NETWORK) == 0
        try:
            yield
        finally:
            libc.setns(WIRE, NEW_NETWORK)

    def ip(self, commands):
        with self.inside():
            ip(commands)

    def nft(self, command):
        with self.inside():
            return subprocess.run(["/usr/sbin/nft", command], text=True, check=True, capture_output=True).stdout

    def sysctl(self, name, value=None):
        with self.inside(), open(f"/proc/sys/net/{name}", "r" if value is None else "w") as file:
            return file.read().strip() if value is None else file.write(str(value))

    def socket(self, protocol, address):
        kinds = {"tcp": (socket.SOCK_STREAM, 0), "udp": (socket.SOCK_DGRAM, 0), "sctp": (socket.SOCK_RAW, SCTP)}
        with self.inside():
            made = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, *kinds[protocol])
        made.setblocking(False)
        return made

    def index(self):
        with self.inside():
            return socket.if_nametoindex("eth0")

    def listen(self, port, address="::" if V6 else "0.0.0.0"):
        protocol, number = port.split("/")
        made = self.socket(protocol, address)
        if protocol != "sctp":
            made.bind((address, int(number)))
        if protocol == "tcp":
            made.listen(1024)
        listeners[made] = (self, protocol)

    def get(self, port, path):
        with self.inside():
            try:
                connection = http.client.HTTPConnection("::1" if V6 else "127.0.0.1", port, timeout=10)
                connection.request("GET", path)
                response = connection.getresponse()
                return response.status, response.read()
            except ConnectionError:
                return None, b""


def machine(name, address):
    host = Host(name, address)
    ip(f"link add {name} type veth peer name eth0 netns {host.path}; link set {name} master wire up")
    host.ip(assign(f"{address}/24", "eth0") + "; link set eth0 up")
    return host


def hardware(address):
    packed = socket.inet_pton(socket.AF_INET6 if ":" in address else socket.AF_INET, address)
    return "0a:58:" + packed[-4:].hex(":")


def make_node(number, has_br_netfilter):
    node = machine(f"n{number}", f"192.0.2.1{number}")
    node.number, node.gateways, other = number, each(f"10.244.{number}.1"), 3 - number
    node.gateway, blocks = node.gateways[-1], each(f"10.244.{number}.0/24")
    node.ip("; ".join([
        f"link set lo up; link add pods address {hardware(node.gateways[0])} type bridge; link set pods up",
        assign(f"10.244.{number}.1/24", "pods"), route(f"10.244.{other}.0/24", f"192.0.2.1{other}"),
        *(f"route add {block} dev pods" for block in each("10.96.0.0/12"))]))
    if V6:
        node.sysctl("ipv6/conf/all/forwarding", 1)
    for name, value in [("ip_forward", 1), ("conf/all/send_redirects", 0), ("conf/pods/send_redirects", 0)]:
        node.sysctl(f"ipv4/{name}", value)
    with contextlib.suppress(FileNotFoundError):
        for tables in ["iptables", "ip6tables"]:
            node.sysctl(f"bridge/bridge-nf-call-{tables}", int(has_br_netfilter))
    for port in ["udp/53", "tcp/53", "tcp/7000"]:
        node.listen(port)
    api("POST", "/api/v1/nodes", {"metadata": {"name": node.name}, "spec": {"podCIDR": blocks[0], "podCIDRs": blocks}})
    api("PATCH", f"/api/v1/nodes/{node.name}/status", {"status": {
        "addresses": [{"type": "InternalIP", "address": address} for address in node.addresses],
        "conditions": [{"type": "Ready", "status": "True"}]}})
    with open(f"{FOLDER}/{node.name}.kubeconfig", "w") as file:
        host = f"[{API}]" if ":" in API else API
        cluster = {"server": f"https://{host}:6443", "certificate-authority": f"{FOLDER}/api/pki/ca.crt"}
        json.dump({
            "clusters": [{"name": "c", "cluster": cluster}], "users": [{"name": "u", "user": {"token": node.name}}],
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}], "current-context": "c"}, file)
    start_proxy(node)
    return node


def start_proxy(node):
    with node.inside():
        node.proxy = start(
            node.name, "proxy", "--kubeconfig", f"{FOLDER}/{node.name}.kubeconfig", "--node-name", node.name,
            "--cluster-cidr", ",".join(each("10.244.0.0/16")), "--reserved-ports", "32379")


PORTS = ["tcp/80", "tcp/8080", "tcp/8085", "udp/80", "sctp/80"]


def make_pod(namespace, name, node, last, http_port=80, tells=True):
    pod = Host(name, f"10.244.{node.number}.{last}")
    pod.hardware = hardware(pod.addresses[0])
    pod.node, pod.url = node, f"/api/v1/namespaces/{namespace}/pods/{name}"
    node.ip(
        f"link add mt{name} type veth peer name eth0 address {pod.hardware} netns {pod.path}; "
        f"link set mt{name} master pods up; link set mt{name} type bridge_slave hairpin on")
    for address, gateway in zip(pod.addresses, node.gateways):
        pod.ip(
            f"address add {address} dev eth0; link set eth0 up; route add {gateway} dev eth0; "
            f"route add default via {gateway}")
    for port in PORTS:
        pod.listen(port)
    container = {"name": "c", "image": "none", "ports": [{"name": "http", "containerPort": http_port}]}
    manifest = {
        "metadata": {"name": name, "labels": {"app": name}}, "spec": {"nodeName": node.name, "containers": [container]}}
    until("the namespace takes pods", lambda: api("POST", os.path.dirname(pod.url), manifest, may_fail=True))
    if tells:
        tell_pod(pod)
    return pod


def tell_pod(pod):
    api("PATCH", f"{pod.url}/status", {"status": {
        "phase": "Running", "podIP": pod.addresses[0], "podIPs": [{"ip": address} for address in pod.addresses],
        "conditions": [{"type": "Ready", "status": "True"}]}})


# The API


def api(method, path, body=None, may_fail=False):
    response = (client.send if may_fail else client.request)(method, path, body)
    return response.json() if response.status < 300 else None


SERVICES = "/api/v1/namespaces/shop/services"
POLICIES = "/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies"


def service(name, app, port, **spec):
    ports = [{"port": port, "targetPort": 80, **spec.pop("more", {})}]
    spec["ipFamilyPolicy"] = "PreferDualStack"
    made = api("POST", SERVICES, {"metadata": {"name": name}, "spec": {"selector": app, "ports": ports, **spec}})
    return made["spec"]["clusterIPs"][-1]


def add_slice(name, endpoints, port=80, protocol="TCP"):
    api("POST", "/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices", {
        "metadata": {"name": name, "labels": {"kubernetes.io/service-name": name}}, "addressType": f"IPv{FAMILIES[-1]}",
        "ports": [{"port": port, "protocol": protocol}], "endpoints": endpoints})


def balancer_addresses(name):
    entries = api("GET", f"{SERVICES}/{name}")["status"]["loadBalancer"].get("ingress", [])
    return [entry["ip"] for entry in entries if (":" in entry["ip"]) == V6]


def has_event(name, text):
    events = api("GET", f"/api/v1/namespaces/shop/events?fieldSelector=involvedObject.name={name}")["items"]
    return any(text in event["message"] for event in events)


def set_policies(*specs):
    api("DELETE", POLICIES)
    for number, spec in enumerate(specs):
        api("POST", POLICIES, {"metadata": {"name": f"p{number}"}, "spec": spec})


# Packets

listeners = {}
serial = 0


def probe(attempts, awaited=0):
    """Tries (host, address, port) all at once. For each that gets through: who took it, and from which address."""
    global serial
    results, clients, sent = {}, {}, {}
    poll, sockets = select.poll(), {made.fileno(): made for made in listeners}
    for made in listeners:
        poll.register(made, select.POLLIN)
    for attempt in attempts:
        host, address, port = attempt
        protocol, number = port.split("/")
        made = host.socket(protocol, address)
        if protocol == "sctp":
            # The kernel may lack SCTP, so this is a bare INIT chunk whose arrival counts.
            serial += 1
            sent[serial] = attempt
            with made:
                made.sendto(sctp_init(serial, int(number)), (address, 0))
            continue
        made.connect_ex((address, int(number), 0, host.index()) if address[:4] == "fe80" else (address, int(number)))
        if protocol == "udp":
            made.send(b"?")
        clients[made], sockets[made.fileno()] = attempt, made
        poll.register(made, select.POLLIN)
    # Packets cross a veth within the sender's system call: after a quiet moment no more come. An awaited answer
    # gets longer, but not the second after which TCP would repeat a lost packet.
    while ready := poll.poll(900 if len(results) < awaited else 40):
        for made in [sockets[number] for number, _ in ready]:
            with contextlib.suppress(OSError):
                if made in clients:
                    poll.unregister(made)
                    results[clients[made]] = made.recv(100).decode()
                    continue
                host, protocol = listeners[made]
                if protocol == "tcp":
                    connection, peer = made.accept()
                    with connection:
                        connection.send(f"{host.name} {peer[0]}".encode())
                    continue
                packet, peer = made.recvfrom(200)
                if protocol == "udp":
                    made.sendto(f"{host.name} {peer[0]}".encode(), peer)
                elif attempt := sent.get(struct.unpack("!I", packet[-16:-12])[0]):
                    results[attempt] = f"{host.name} {peer[0]}"
    for made in clients:
        made.close()
    return results


def sctp_init(tag, port):
    header = struct.pack("!HHI", 1024 + tag % 60000, port, 0)
    chunk = struct.pack("!BBHIIHHI", 1, 0, 20, tag, 65535, 1, 1, 0)
    crc = 0xFFFFFFFF
    for byte in header + bytes(4) + chunk:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return header + struct.pack("<I", crc ^ 0xFFFFFFFF) + chunk


def expect(title, wanted):
    """Waits until each attempt is answered by who is named (`web`, or `web 192.0.2.99` with the source), or by None."""
    wrong = []

    def is_so():
        results = probe(wanted)
        wrong[:] = [
            f"{attempt[0].name} -> {attempt[1]} {attempt[2]}: {results.get(attempt)}, not {answer}"
            for attempt, answer in wanted.items()
            if answer not in (results.get(attempt), results.get(attempt, "").split(" ")[0] or None)]
        return not wrong

    until(lambda: "\n".join([title] + wrong[:30]), is_so, seconds=30)
    print(title, flush=True)


def matrix(title, is_allowed, in_both_families=True):
    """Everybody calls every pod on every port, and db's Service; pods call the outside, their node and its DNS."""
    wanted = {}
    for source in pods + [n1, n2, outside]:
        for target in pods:
            for port in PORTS if source is not target else []:
                is_open = source is target.node or is_allowed(source, target, port)
                wanted[source, target.address, port] = f"{target.name} {source.address}" if is_open else None
                if source is target.node:
                    wanted[source, target.address, port] = target.name
    for pod in pods:
        if len(FAMILIES) == 2 and pod is not db and in_both_families:
            wanted[pod, db.addresses[0], "tcp/80"] = "db" if is_allowed(pod, db, "tcp/80") else None
        wanted[pod, db_service, "tcp/5432"] = "db" if pod is db or is_allowed(pod, db, "tcp/80") else None
        wanted[pod, outside.address, "tcp/80"] = "outside" if is_allowed(pod, outside, "tcp/80") else None
        wanted[pod, pod.node.address, "tcp/7000"] = pod.node.name if is_allowed(pod, pod.node, "tcp/7000") else None
        for port in ["udp/53", "tcp/53"]:
            wanted[pod, pod.node.gateway, port] = pod.node.name if is_allowed(pod, "dns", port) else None
    expect(title, wanted)


def app(name):
    return {"matchLabels": {"app": name}}


def check_policies():
    shop = [web, db, cart]
    assert "martlet-policy" not in n1.nft("list tables")
    matrix("no policy", lambda source, target, port: True)
    link_local = {(web, "fe80::3", "udp/80"): "db", (web, "fe80::1", "tcp/7000"): "n1"}
    if V6:
        db.ip("address add fe80::3/64 dev eth0")
        n1.ip("address add fe80::1/64 dev pods")
        expect("link-local addresses work without policies", link_local)

    set_policies({"podSelector": {}})
    matrix("default deny, ingress", lambda source, target, port: target not in shop)

    set_policies({"podSelector": {}, "policyTypes": ["Egress"]})
    matrix("default deny, egress", lambda source, target, port: source not in shop)
    if V6:
        for host, link in [(n1, "pods"), (db, "eth0")]:
            host.ip(f"neighbour flush dev {link}")
        expect("neighbour discovery passes, link-local traffic doesn't", {
            (misc, db.address, "tcp/80"): "db", **dict.fromkeys(link_local)})

    set_policies({"podSelector": {}}, {"podSelector": app("web"), "ingress": [{}]})
    matrix("policies add up", lambda source, target, port: target not in [db, cart])

    tools = {"matchLabels": {"team": "tools"}}
    set_policies(
        {"podSelector": app("db"), "ingress": [{"from": [{"podSelector": app("web")}, {"namespaceSelector": tools}]}]},
        {"podSelector": app("cart"), "ingress": [
            {"from": [{"podSelector": app("scan"), "namespaceSelector": {}}, {"podSelector": app("misc")}]}]})
    matrix("selectors", lambda source, target, port: (
        source in [web, scan, misc] if target is db else source is scan if target is cart else True))

    api("PATCH", "/api/v1/namespaces/tools", {"metadata": {"labels": {"team": None}}})
    api("PATCH", cart.url, {"metadata": {"labels": {"app": "web"}}})
    matrix("labels change", lambda source, target, port: target is not db or source in [web, cart])
    api("PATCH", cart.url, {"metadata": {"labels": {"app": "cart"}}})

    set_policies(
        {"podSelector": {}, "ingress": [{"ports": [{"port": "http"}]}]},
        {"podSelector": app("db"), "ingress": [{"ports": [{"port": 8081, "endPort": 8090}, {"protocol": "UDP"}]}]},
        {"podSelector": app("web"), "ingress": [{"ports": [{"port": 80, "protocol": "SCTP"}, {"port": "gone"}]}]})
    allowed = {web: ["tcp/80", "sctp/80"], db: ["tcp/80", "tcp/8085", "udp/80"], cart: ["tcp/8080"]}
    matrix("ports, ranges and names", lambda source, target, port: target not in shop or port in allowed[target])

    block = {"ipBlock": {"cidr": tested("192.0.2.0/24"), "except": [tested("192.0.2.0/28")]}}
    set_policies(
        {"podSelector": app("db"), "ingress": [{"from": [block]}]},
        {"podSelector": app("web"), "ingress": [{"from": [{"ipBlock": {"cidr": "0.0.0.0/0" if V6 else "::/0"}}]}]},
        {"podSelector": app("cart"), "policyTypes": ["Egress"], "egress": [
            {"to": [{"ipBlock": {
                "cidr": tested("0.0.0.0/0"), "except": [tested("10.0.0.0/8"), tested("192.0.2.99/32")]}}]}]})
    matrix("blocks with exceptions", lambda source, target, port: (
        target is n2 if source is cart else source is outside if target is db else target is not web),
        in_both_families=False)

    dns = {
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "kube-system"}},
        "podSelector": {"matchLabels": {"k8s-app": "kube-dns"}}}
    set_policies({"podSelector": {}, "policyTypes": ["Egress"], "egress": [
        {"to": [dns], "ports": [{"port": 53, "protocol": "UDP"}]},
        {"to": [{"podSelector": {}}], "ports": [{"port": "http"}]}]})
    reached = [("dns", "udp/53"), (web, "tcp/80"), (db, "tcp/80"), (cart, "tcp/8080")]
    matrix("egress to DNS and to named ports", lambda source, target, port: (
        source not in shop or (target, port) in reached))

    set_policies({"podSelector": {}, "ingress": [{"from": [{"podSelector": app("web")}]}]})
    late = make_pod("shop", "late", n1, 9, tells=False)
    wanted = {
        (web, late.address, "tcp/80"): "late", (scan, late.address, "tcp/80"): None,
        (late, scan.address, "tcp/80"): "scan", (scan, misc.address, "tcp/80"): "misc"}
    expect("a pod is isolated before its address is known", wanted)

    # A pod that may change its routes sends frames straight to its neighbour.
    scan.ip(f"route add {cart.address} dev eth0; neighbour add {cart.address} lladdr {cart.hardware} dev eth0")
    misc.ip(f"route add {db.address} dev eth0; neighbour add {db.address} lladdr {db.hardware} dev eth0")
    expect("the bridge is no way around", {(scan, cart.address, "udp/80"): None, (misc, db.address, "udp/80"): None})
    scan.ip(f"route delete {cart.address}")
    misc.ip(f"route delete {db.address}")


def check_loopback():
    # Neither has a loopback of its own. They ask node 1 for its one.
    n1.listen("tcp/2379", "127.0.0.1")
    for host, gateway in [(outside, n1.address), (web, n1.gateway)]:
        host.sysctl("ipv4/conf/all/route_localnet", 1)
        host.ip(f"route add 127.0.0.1 via {gateway}")
    attempts = [(host, "127.0.0.1", "tcp/2379") for host in [outside, web]]
    assert n1.sysctl("ipv4/conf/all/route_localnet") == "0", "node ports answer at 127.0.0.1 without it"
    n1.sysctl("ipv4/conf/all/route_localnet", 1)
    expect("the loopback is closed to others", dict.fromkeys(attempts))
    n1.nft("flush chain ip martlet loopback")
    expect("it is the guard that closes it", dict.fromkeys(attempts, "n1"))
    return attempts


def check_addresses():
    service("ports", {"app": "cart"}, 80, type="NodePort", more={"nodePort": 30080})
    service("store", {"app": "db"}, 80, type="NodePort", more={"nodePort": 32379})
    service("external", {"app": "cart"}, 81, externalIPs=[n1.address])
    service("first", {"app": "web"}, 443, type="LoadBalancer")
    service("second", {"app": "db"}, 443, type="LoadBalancer")
    service("ssh", {"app": "db"}, 22, type="LoadBalancer")
    service("classy", {"app": "db"}, 444, type="LoadBalancer", loadBalancerClass="example.com/other")
    service("local", {"app": "cart"}, 445, type="LoadBalancer", externalTrafficPolicy="Local")
    clients = [" " + tested("192.0.2.99/32")]
    service("guarded", {"app": "db"}, 446, type="LoadBalancer", loadBalancerSourceRanges=clients, more={"nodePort": 30046})
    n1.listen("tcp/445")
    n1.listen("tcp/32379", "127.0.0.1")
    n1.listen("tcp/443", "127.0.0.53")
    wanted = {(n1, "127.0.0.1", "tcp/32379"): "n1", (n1, "127.0.0.53", "tcp/443"): "n1"}
    for source in [outside, web, cart, n1, n2]:
        for address in [n1.address, n2.address] + ["127.0.0.1"] * (source in [n1, n2] and "4" in FAMILIES):
            wanted[source, address, "tcp/30080"] = "cart"
            wanted[source, address, "tcp/443"] = "web"
            wanted[source, address, "tcp/444"] = None
            for port in ["tcp/446", "tcp/30046"]:
                wanted[source, address, port] = "db" if source is outside else None
        wanted[source, n1.address, "tcp/81"] = "cart"
    wanted[outside, n2.address, "tcp/445"] = f"cart {outside.address}"
    # The status omits node 1, which therefore keeps its port.
    wanted[outside, n1.address, "tcp/445"] = "n1"
    wanted[web, n2.address, "tcp/445"] = wanted[n1, n2.address, "tcp/445"] = "cart"
    local_port = api("GET", f"{SERVICES}/local")["spec"]["ports"][0]["nodePort"]
    wanted[n1, n1.address if V6 else "127.0.0.1", f"tcp/{local_port}"] = "cart"
    expect("node ports, external addresses and load balancers", wanted)

    health = api("GET", f"{SERVICES}/local")["spec"]["healthCheckNodePort"]
    until("a pod counts once", lambda: b'"localEndpoints":1' in n2.get(health, "/")[1])

    names = ["first", "second", "ssh", "classy", "local"]
    listed = [[n1.address, n2.address], [], [], [], [n2.address]]
    until("addresses", lambda: [balancer_addresses(name) for name in names] == listed)
    until("events", lambda: (
        has_event("second", "443/TCP is in use by Service shop/first") and has_event("ssh", "22/TCP is reserved")
        and has_event("store", "Node port 32379 is not served")))
    api("DELETE", f"{SERVICES}/first")
    expect("a port passes to the Service that waits", {(outside, n2.address, "tcp/443"): "db"})

    attempts = [] if V6 else check_loopback()

    set_policies({"podSelector": app("db"), "ingress": [{"from": [{"podSelector": app("web")}]}]})
    wanted = {(web, db_service, "tcp/5432"): "db", (scan, db_service, "tcp/5432"): None}
    expect("a policy holds behind a Service", wanted)
    n1.nft("flush ruleset ip6" if V6 else "flush ruleset")
    expect("rules that a firewall clears come back", {**wanted, **dict.fromkeys(attempts)})


def check_restart():
    sticky = service("sticky", {"app": "none"}, 80, sessionAffinity="ClientIP")
    add_slice("sticky", [{"addresses": [pod.address]} for pod in [cart, scan, misc]])
    own = n1.address if V6 else "127.0.0.1"
    allowed = [(web, db_service, "tcp/5432"), (n1, own, "tcp/30080"), (outside, n1.address, "tcp/30080")]
    allowed += [(host, sticky, "tcp/80") for host in [web, db, n1]]
    # A port of its own: an earlier flow to another one may still count as established.
    db.listen("udp/81")
    denied = [(scan, db.address, "udp/81"), (misc, db.address, "tcp/80")]
    before = until("the services answer", lambda: len(results := probe(allowed)) == len(allowed) and results)

    with db.inside():
        server = socket.create_server(("", 9000), family=socket.AF_INET6 if V6 else socket.AF_INET)
    with web.inside():
        talker = socket.create_connection((db.address, 9000), timeout=30)
    listener = server.accept()[0]
    listener.settimeout(30)

    n1.proxy.kill()
    n1.proxy.wait()
    start_proxy(n1)

    def is_back():
        is_done = "service ports written" in log("n1") and "isolate pods" in log("n1")
        results = probe(allowed + denied, awaited=len(allowed))
        assert results == before, f"{results} during a restart, {before} before"
        talker.send(b"x")
        assert listener.recv(1) == b"x"
        return is_done

    until("the proxy is back", is_back)
    print("kill -9 and a new proxy change nothing")


def report_unreachable(host, nodes):
    """Writes the files of the node agent."""
    folder = f"/run/martlet/net-{os.stat(host.space).st_ino}"
    os.makedirs(folder, exist_ok=True)
    paths = [{
        "node": node.name, "address": node.address, "podCIDR": tested(f"10.244.{node.number}.0/24"),
        "transport": "routes", "state": "down", "mtu": 1500, "expectedMTU": 1500} for node in nodes]
    report = json.dumps({"node": host.name, "podMTU": 1500, "paths": paths, "problems": []})
    for name, text in [("paths.json", report), ("unreachable", "\n".join(node.name for node in nodes))]:
        with open(f"{folder}/new", "w") as file:
            file.write(text)
        os.rename(f"{folder}/new", f"{folder}/{name}")


def check_lost_node():
    """Node 2 is cut off, and the API server hangs. The outside machine has a userspace proxy."""
    with outside.inside():
        start("userspace", "proxy", "--kubeconfig", f"{FOLDER}/n1.kubeconfig", "--node-name", "n1",
              "--proxy-mode", "userspace")
    outside.ip("link set lo up")
    near, far = ({"addresses": [pod.address], "nodeName": pod.node.name} for pod in [misc, scan])
    tcp = service("pair", None, 80, type="NodePort", more={"nodePort": 30081})
    udp = service("datagrams", None, 80, more={"protocol": "UDP"})
    nameless, alone = service("nameless", None, 80), service("alone", None, 80)
    add_slice("pair", [near, far], 9100)
    add_slice("datagrams", [near, far], 9100, "UDP")
    add_slice("nameless", [{"addresses": [node.address]} for node in [n1, n2]], 9100)
    add_slice("alone", [far], 9100)
    servers, accepted = {}, []
    for host in [misc, scan, n1, n2]:
        for protocol in ["tcp", "udp"]:
            host.listen(f"{protocol}/9100")
            servers.update([listeners.popitem()])

    def dial(host, address, port, protocol="tcp"):
        made = host.socket(protocol, address)
        made.connect_ex((address, port))
        return made

    def who(made, seconds=0.2):
        """Who answers a client's socket. The connection stays open."""
        with contextlib.suppress(OSError):
            if made.type == socket.SOCK_DGRAM:
                made.send(b"?")
            while ready := select.select([made, *servers], [], [], seconds)[0]:
                if made in ready:
                    return made.recv(100).decode()
                host, protocol = servers[ready[0]]
                if protocol == "udp":
                    ready[0].sendto(host.name.encode(), ready[0].recvfrom(10)[1])
                else:
                    accepted.append(ready[0].accept()[0])
                    accepted[-1].send(host.name.encode())

    def reach(server, *way):
        return until(f"{way[1:]} leads to {server.name}", lambda: who(made := dial(*way)) == server.name and made)

    ways = [(web, tcp, 80), (n1, tcp, 80), (outside, n1.address, 30081), (outside, outside.address, 30081)]
    ways += [(misc, tcp, 80), (n1, n1.address if V6 else "127.0.0.1", 30081)]
    hanging = [reach(scan, *way) for way in ways * 2] + [reach(n2, web, nameless, 80)]
    spared = [reach(misc, *way) for way in ways] + [reach(scan, web, alone, 80)]
    flow = reach(scan, web, udp, 80, "udp")

    apiserver.send_signal(signal.SIGSTOP)
    ip("link set n2 nomaster")
    for made in hanging[:len(ways)]:
        made.send(b"half of them have sent something, the others only wait")
    connecting = until("a connect hangs", lambda: who(made := dial(web, tcp, 80), 0.05) is None and made)
    began = time.monotonic()
    for host in [n1, outside]:
        report_unreachable(host, [n2])
    for made in hanging:
        assert select.select([made], [], [], 8)[0], f"{made} still hangs"
        assert made.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == errno.ECONNRESET, made
    print(f"a lost node's clients are reset in {time.monotonic() - began:.2f} s")
    assert {who(dial(*way), 8) for way in ways * 5} == {"misc"} and who(flow, 8) == "misc"
    assert {who(dial(web, nameless, 80), 8) for _ in range(10)} == {"n1"}
    assert who(connecting, 8) == "misc"
    assert not select.select(spared, [], [], 0)[0]

    ip("link set n2 master wire")
    report_unreachable(n1, [])
    reach(scan, web, tcp, 80)
    apiserver.send_signal(signal.SIGCONT)
    print("connects and datagrams move, and the node is taken back")


def check_vxlan():
    for node, other in [(n1, n2), (n2, n1)]:
        node.ip("; ".join([
            f"link add vx type vxlan id 1 remote {other.address} dstport 8472; link set vx up",
            assign(f"10.244.{node.number}.1/32", "vx"),
            # Some kernels refuse an IPv6 next hop that another link's route covers.
            *(f"route delete {block}" for block in each(f"10.244.{other.number}.0/24")),
            route(f"10.244.{other.number}.0/24", f"10.244.{other.number}.1", "dev vx onlink")]))
    n1.nft(
        "add table inet lab; add chain inet lab in { type filter hook prerouting priority -150; }; "
        "add rule inet lab in tcp dport 30080 meta mark set 0x20001; "
        "add chain inet lab out { type filter hook output priority 0; }; "
        "add rule inet lab out udp dport 8472 meta mark != { 0, 0x20001 } drop; "
        "add chain inet lab last { type filter hook postrouting priority 200; }; "
        "add rule inet lab last oifname vx tcp dport 80 meta mark != 0x20001 drop")
    expect("masquerading clears its own bit of the mark, and no other", {
        (outside, n1.address, "tcp/30080"): f"cart {n1.gateway}"})
    n1.nft("delete table inet lab")
    machines, everybody = tested("192.0.2.0/24"), tested("0.0.0.0/0")
    set_policies(
        {"podSelector": app("db"), "ingress": [{"from": [{"ipBlock": {"cidr": machines}}]}]},
        {"podSelector": app("web"), "ingress": [{"from": [{"ipBlock": {"cidr": everybody, "except": [machines]}}]}]})
    expect("an ipBlock knows a node by its gateway address too", {
        (n2, db.address, "tcp/80"): f"db {n2.gateway}", (scan, db.address, "tcp/80"): None,
        (n2, web.address, "tcp/80"): None, (scan, web.address, "tcp/80"): "web"})


def check_health_and_cleanup():
    status, body = n1.get(10256, "/healthz")
    assert status == 200 and json.loads(body)["nodeEligible"], body
    taint = {"key": "ToBeDeletedByClusterAutoscaler", "effect": "NoSchedule"}
    api("PATCH", "/api/v1/nodes/n1", {"spec": {"taints": [taint]}})
    until("a node that is to go says so", lambda: n1.get(10256, "/healthz")[0] == 503)
    assert n1.get(10256, "/livez")[0] == 200
    print("health port")

    n1.proxy.terminate()
    assert n1.proxy.wait() == 0 and n1.nft("list tables").count("martlet") == 2 + V6 + len(FAMILIES)
    with n1.inside():
        assert start("cleanup", "proxy", "--cleanup").wait() == 0
    assert n1.nft("list tables") == "" and n1.sysctl("ipv4/conf/all/route_localnet") == "0"
    print("cleanup")


try:
    assert not subprocess.check_output(["ip", "-4", "address"]), "this needs a fresh namespace: unshare --net"
    assert os.readlink("/proc/self/ns/mnt") != os.readlink(f"/proc/{os.getppid()}/ns/mnt"), "this needs unshare --mount"
    subprocess.run(["mount", "-t", "tmpfs", "lab", "/run"], check=True)
    ip(f"link set lo up; link add wire address {hardware(API)} type bridge; link set wire up; "
       + assign("192.0.2.1/24", "wire"))
    for tables in ["iptables", "ip6tables"]:
        with contextlib.suppress(FileNotFoundError), open(f"/proc/sys/net/bridge/bridge-nf-call-{tables}", "w") as file:
            file.write("0")
    with open(f"{FOLDER}/tokens", "w") as file:
        file.write("admin,admin,0,system:masters\n")
        file.writelines(f"{name},system:node:{name},{name},system:nodes\n" for name in ["n1", "n2"])
    start("store", "store", "--data-dir", f"{FOLDER}/store")
    apiserver = start(
        "apiserver", "apiserver", "--data-dir", f"{FOLDER}/api", "--bind-address", API,
        "--token-auth-file", f"{FOLDER}/tokens", "--service-cluster-ip-range", ",".join(each("10.96.0.0/12")))
    until("the API server has an authority", lambda: os.path.exists(f"{FOLDER}/api/controller-manager.kubeconfig"))
    client = APIClient(6443, ssl.create_default_context(cafile=f"{FOLDER}/api/pki/ca.crt"), "admin", API, keep_alive=True)
    until("the API server answers", lambda: api("GET", "/api/v1/namespaces/kube-system", may_fail=True), tolerate=(OSError,))
    start("controllers", "controllers", "--kubeconfig", f"{FOLDER}/api/controller-manager.kubeconfig",
          "--node-monitor-grace-period", "1h")

    n1, n2 = make_node(1, has_br_netfilter=True), make_node(2, has_br_netfilter=False)
    outside = machine("outside", "192.0.2.99")
    outside.ip(route("10.244.1.0/24", "192.0.2.11") + "; " + route("10.244.2.0/24", "192.0.2.12"))
    outside.listen("tcp/80")
    api("POST", "/api/v1/namespaces", {"metadata": {"name": "shop"}})
    api("POST", "/api/v1/namespaces", {"metadata": {"name": "tools", "labels": {"team": "tools"}}})
    web, db, cart, scan, misc = pods = [
        make_pod("shop", "web", n1, 2), make_pod("shop", "db", n1, 3), make_pod("shop", "cart", n2, 2, http_port=8080),
        make_pod("tools", "scan", n2, 3), make_pod("tools", "misc", n1, 4)]
    db_service = service("db", {"app": "db"}, 5432)

    check_policies()
    set_policies()
    until("the last policy takes the tables along", lambda: "martlet-policy" not in n1.nft("list tables"))
    check_addresses()
    check_restart()
    check_lost_node()
    check_vxlan()
    check_health_and_cleanup()
except BaseException:
    for name in os.listdir(FOLDER):
        if name.endswith(".log"):
            print(name, log(name[:-4])[-2000:], file=sys.stderr)
    raise
finally:
    for process in processes:
        process.kill()
        process.wait()
