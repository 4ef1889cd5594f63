"""Which CAs of a bundle a joining machine trusts. --ca-cert-hash covers only the first CA's key."""

import base64
import hashlib
import http.server
import json
import ssl
import subprocess
import threading

from .case import Case, quick


class Pinning(Case):
    @quick
    def test_the_token_goes_only_to_a_server_of_the_pinned_ca(self):
        host, address = self.cluster.install("newcomer"), self.site.network.gateway
        folder = host.machine.disk

        def openssl(words):
            return subprocess.run(["openssl", *words.split()], cwd=folder, check=True, capture_output=True).stdout

        def issue(name, issuer=None):
            signer = f"-CA {issuer}.crt -CAkey {issuer}.key" if issuer else ""
            openssl(f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name} -out {name}.crt "
                    f"-keyout {name}.key -addext subjectAltName=IP:{address} {signer}")

        def gets_token(bundle, issuer):
            data = base64.b64encode(b"".join((folder / f"{name}.crt").read_bytes() for name in bundle)).decode()
            body = json.dumps({"data": {"kubeconfig": f"certificate-authority-data: {data}"}}).encode()
            tokens = []

            class Handler(http.server.BaseHTTPRequestHandler):
                def do_GET(self):
                    tokens.append(self.headers["Authorization"])
                    self.send_response_only(401 if tokens[-1] else 200)
                    self.send_header("Content-Length", str(len(body)))
                    self.end_headers()
                    self.wfile.write(body)

            issue("server", issuer)
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(folder / "server.crt", folder / "server.key")
            pin = hashlib.sha256(openssl(f"pkey -in {bundle[0]}.key -pubout -outform DER")).hexdigest()
            with http.server.ThreadingHTTPServer((address, 0), Handler) as server:
                server.socket = tls.wrap_socket(server.socket, server_side=True)
                threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
                outcome = host.martlet(
                    "up", f"--join=https://{address}:{server.server_port}", "--token=abcdef.0123456789abcdef",
                    f"--ca-cert-hash=sha256:{pin}", "--data-dir", host.data, check=False)
                server.shutdown()
            self.assertEqual("intercepted" in outcome.errors, not any(tokens), outcome)
            return any(tokens)

        issue("root")
        issue("other")
        issue("intermediate", "root")
        for bundle in (["root", "other"], ["intermediate", "root"]):
            self.assertEqual([gets_token(bundle, issuer) for issuer in bundle], [True, False], bundle)
