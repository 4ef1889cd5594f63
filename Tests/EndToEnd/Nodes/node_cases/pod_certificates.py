"""Projected certificates and trust bundles, from Kubernetes 1.37. The peer kubelet is older."""

import json

from api import manifest
from harness import wait_until
from node_case import NodeCase, container, only, quick
from node_cases.pod_features import first, mount
from pod_signer import PodSigner, openssl

BOTH = ("embedded", "containerd")
# What openssl prints about a key of each type.
KEY_TYPES = {"RSA3072": "(3072 bit", "RSA4096": "(4096 bit", "ECDSAP256": "P-256", "ECDSAP384": "P-384",
             "ECDSAP521": "P-521", "ED25519": "ED25519"}


class PodCertificates(NodeCase):
    def setUp(self):
        super().setUp()
        self.signer = PodSigner(self.api, f"example.com/{self.namespace}")

    def certificate(self, key_type="ED25519", **fields):
        paths = fields or {"credentialBundlePath": "pod.pem"}
        return {"podCertificate": {"signerName": self.signer.name, "keyType": key_type, **paths}}

    def create(self, name, node, *sources, **spec):
        self.create_pod(name, node, container(volumeMounts=[mount("own", "/own")]), **spec,
                        volumes=[{"name": "own", "projected": {"sources": list(sources)}}])

    def requests(self, count=1):
        return wait_until(f"{count} requests are open",
                          lambda: len(found := self.signer.open_requests()) == count and found)

    def read(self, pod, path):
        return self.exec(pod, f"cat /own/{path}")

    def wait_for_chain(self, pod, chain):
        """Waits until the pod has this chain, and returns the key, which must belong to it."""
        text = wait_until("the pod has the chain", lambda: (text := self.read(pod, "pod.pem")).endswith(chain) and text)
        self.assert_pair(text.removesuffix(chain), chain)
        return text.removesuffix(chain)

    def assert_pair(self, key, chain):
        self.assertRegex(key, r"\A-----BEGIN PRIVATE KEY-----\n[^-]+-----END PRIVATE KEY-----\n\Z")
        self.assertEqual(openssl("pkey", "-pubout", given=key.encode()),
                         openssl("x509", "-noout", "-pubkey", given=chain.encode()))

    def assert_state(self, node, state, count=1):
        self.assertIn(f'kubelet_podcertificate_states{{signer_name="{self.signer.name}",state="{state}"}} {count}\n',
                      self.api.text(f"/api/v1/nodes/{node.name}/proxy/metrics"))

    def put_bundle(self, suffix, text, **labels):
        bundle = manifest("ClusterTrustBundle", f"{self.signer.name.replace('/', ':')}:{suffix}",
                          spec={"signerName": self.signer.name, "trustBundle": text})
        bundle["metadata"]["labels"] = labels
        self.api.apply(bundle)
        self.addCleanup(self.api.remove, "ClusterTrustBundle", bundle["metadata"]["name"])
        return bundle["metadata"]["name"]

    @only(*BOTH)
    def test_every_key_type_in_every_form(self):
        node = self.node()
        sources = [self.certificate(kind, credentialBundlePath=f"{kind}/both", keyPath=f"{kind}/key",
                                    certificateChainPath=f"{kind}/chain", userAnnotations={"example.com/type": kind})
                   for kind in KEY_TYPES]
        self.create("keys", node, *sources, securityContext={"runAsUser": 1000})
        chains = {request["spec"]["unverifiedUserAnnotations"]["example.com/type"]: self.signer.issue(request)
                  for request in self.requests(len(KEY_TYPES))}
        self.wait_for_pod("keys")
        for kind, words in KEY_TYPES.items():
            with self.subTest(kind):
                key = self.read("keys", f"{kind}/key")
                self.assert_pair(key, chains[kind])
                self.assertIn(words, openssl("pkey", "-noout", "-text", given=key.encode()))
                self.assertEqual(self.read("keys", f"{kind}/chain"), chains[kind])
                self.assertEqual(self.read("keys", f"{kind}/both"), key + chains[kind])
        self.assertEqual(set(self.exec("keys", "stat -Lc %a:%u /own/*/*").split()), {"600:1000"})
        self.assert_state(node, "fresh", len(KEY_TYPES))
        self.delete_pod("keys")
        wait_until("the requests are collected", lambda: not self.api.items("PodCertificateRequest", self.namespace))

    @quick("embedded")
    @only(*BOTH)
    def test_a_pod_gets_a_certificate_and_keeps_it_over_a_restart_of_the_agent(self):
        node = self.node()
        self.create("web", node, self.certificate())
        (request,) = self.requests()
        self.api.remove("PodCertificateRequest", request["metadata"]["name"], self.namespace)
        (request,) = self.requests()
        self.assertEqual(request["spec"]["podUID"], self.pod("web")["metadata"]["uid"])
        self.assert_state(node, "not_yet_issued")
        chain = self.signer.issue(request)
        self.wait_for_pod("web")
        key = self.wait_for_chain("web", chain)

        # While the signer is silent, even a container that restarts has the old certificate.
        node.restart_agent()
        (request,) = self.requests()
        self.assertEqual(first(self.pod("web"))["restartCount"], 0)
        self.exec("web", "kill 1", check=False)
        self.wait_for_pod("web", lambda pod: first(pod)["restartCount"] == 1 and first(pod)["ready"])
        self.assertEqual(self.read("web", "pod.pem"), key + chain)
        self.assertNotEqual(self.wait_for_chain("web", self.signer.issue(request)), key)

    @only(*BOTH)
    def test_a_refusal_is_final(self):
        node = self.node()
        for condition, verb in ("Denied", "was denied"), ("Failed", "failed"):
            name = condition.lower()
            self.create(name, node, self.certificate())
            self.wait_for_event(name, "FailedMount", 'volume "own" : credential bundle is not issued yet')
            self.signer.refuse(*self.requests(), condition)
            self.wait_for_event(name, f"{condition}: ", f'{verb}, reason="Policy", message="by the case"')
            self.wait_for_event(name, "FailedMount", f'was permanently {name}: reason="Policy" message="by the case"')
            self.assert_state(node, name)
            self.assertEqual(self.pod(name)["status"]["phase"], "Pending")
        self.assertEqual(self.signer.open_requests(), [])

    @only("embedded")
    def test_a_certificate_is_renewed(self):
        node = self.node()
        self.create("web", node, self.certificate())
        (request,) = self.requests()
        # The API accepts no certificate that is due within five minutes, so this answer goes straight into the store.
        chain, status = self.signer.sign(request)
        request["status"] = status | {"beginRefreshAt": status["notBefore"], "notAfter": status["notBefore"]}
        del request["metadata"]["resourceVersion"]
        place = f"/registry/podcertificaterequests/{self.namespace}/{request['metadata']['name']}"
        self.lab.control.martlet("ctl", "put", place, json.dumps(request))
        self.wait_for_pod("web")
        key = self.wait_for_chain("web", chain)
        self.wait_for_event("web", "CertificateExpired: PodCertificate expired")
        self.assert_state(node, "expired")
        self.assertNotEqual(self.wait_for_chain("web", self.signer.issue(*self.requests())), key)
        self.assertEqual(first(self.pod("web"))["restartCount"], 0)

    @quick("embedded")
    @only(*BOTH)
    def test_trust_bundles_follow_their_objects(self):
        def wait_for_files(**files):
            def shown(path):
                return sorted(self.read("trust", path).split("-----BEGIN")[1:])

            for path, texts in files.items():
                wanted = sorted(text.removeprefix("-----BEGIN") for text in texts)
                wait_until(f"{path} has {len(texts)} certificates", lambda path=path, wanted=wanted: shown(path) == wanted)

        old, new = self.signer.ca, PodSigner(self.api, "").ca
        signer = {"signerName": self.signer.name, "optional": True}
        sources = {"named": {"name": f"{self.signer.name.replace('/', ':')}:a"}, "none": signer,
                   "every": signer | {"labelSelector": {}},
                   "live": signer | {"labelSelector": {"matchLabels": {"live": "yes"}}}}
        self.create("trust", self.node(), *({"clusterTrustBundle": {"path": path, **source}} for path, source in sources.items()))
        self.wait_for_event("trust", "FailedMount", "while getting ClusterTrustBundle", "not found")
        self.put_bundle("a", f"a comment\n{old}")
        self.wait_for_pod("trust")
        self.assertEqual(self.read("trust", "named"), old)
        wait_for_files(every=[old], live=[])
        second = self.put_bundle("b", new + old, live="yes")
        wait_for_files(every=[old, new], live=[old, new], named=[old], none=[])
        self.put_bundle("a", new)
        self.api.remove("ClusterTrustBundle", second)
        wait_for_files(every=[new], live=[], named=[new])
