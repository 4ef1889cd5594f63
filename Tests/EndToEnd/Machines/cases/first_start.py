"""What `martlet up` finds in its data directory at the first start, or misses there at a later one."""

import json
import signal
import socket
import ssl

from cluster import CLUSTER_READY, HEALTHY

from .case import Case


class FirstStart(Case):
    def test_the_api_sends_the_chain_of_an_intermediate_ca(self):
        host = self.cluster.install("company")
        self.addCleanup(host.machine.lose_power)
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 4000"
        host.machine.run(["sh", "-ec", f"""mkdir -p {host.data}/pki
            {request} -subj /CN=root -out root.crt -keyout root.key
            {request} -subj /CN=team -out {host.data}/pki/ca.crt -keyout {host.data}/pki/ca.key -CA root.crt -CAkey root.key"""])
        host.up("--store-ports=2379")
        tls = ssl.create_default_context(cafile=host.machine.disk / "root.crt")
        with socket.create_connection((host.address, 6443), 10) as plain, tls.wrap_socket(plain, server_hostname=host.address) as connection:
            self.assertEqual(connection.getpeercert()["issuer"], ((("commonName", "team"),),))
        host.wait_for_verdict(HEALTHY)

    def test_a_file_of_k3s_turns_parts_off(self):
        host = self.cluster.install("lean")
        self.addCleanup(host.machine.lose_power)
        (host.machine.disk / "config.yaml").write_text("cluster-init: true\nwrite-kubeconfig-mode: 644\ndisable: [traefik, local-storage]\n")
        host.up("--config=config.yaml", "--store-ports=2379")
        self.assertEqual((host.api.items("StorageClass"), host.part("ingress")), ([], set()))
        self.assertIn("--add-on-objects kube-dns ", " ".join(word for pid in host.part("controllers") for word in host.machine.processes()[pid]))
        self.assertEqual(host.kubeconfig.stat().st_mode & 0o777, 0o644)

    def test_no_cluster_is_founded_where_the_services_disk_is_missing(self):
        host = self.cluster.install("unmounted")
        self.addCleanup(host.machine.lose_power)
        data, mount = "/var/lib/martlet", ["mount", "--bind", "second-disk", "/var/lib/martlet"]
        arguments = ["up", "--no-node", "--store-ports=2379", "--data-dir", data]
        (host.machine.disk / "service.json").write_text(json.dumps({"arguments": arguments, "workingDirectory": "/"}))
        host.machine.run(["sh", "-ec", f"mkdir -p second-disk {data}; install -D service.json /etc/martlet/service.json"])
        host.machine.run(mount)
        host.machine.start(["martlet", "service", "run"], "service").wait_for_text(CLUSTER_READY)
        host.machine.lose_power()
        host.machine.power_on()

        service = host.machine.start(["martlet", "service", "run"], "service")
        service.wait_for_text(f"waiting for {data}")
        for typed in arguments, ["up", "--service"]:
            self.assertIn(f"nothing is mounted at {data}", host.martlet(*typed, check=False).errors)
        self.assertEqual(host.machine.run(["ls", "-A", data]).output, "")
        host.machine.run(mount)
        service.wait_for_text(CLUSTER_READY)

        # With the disk in its place, an empty directory is the operator's own doing.
        service.send(signal.SIGTERM)
        service.wait()
        host.machine.run(["find", data, "-mindepth", "1", "-delete"])
        host.machine.start(["martlet", *arguments], "up").wait_for_text(CLUSTER_READY)
