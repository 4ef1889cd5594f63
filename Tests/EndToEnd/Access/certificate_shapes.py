"""Certificates of many shapes, and what Go's crypto/x509 says about each."""

import dataclasses
import pathlib
import subprocess

HOST = "192.0.2.10"
NAMES = f"subjectAltName=IP:{HOST},DNS:*.default.svc"
CA = ("basicConstraints=critical,CA:TRUE", "keyUsage=critical,keyCertSign")
LEAF = ("basicConstraints=critical,CA:FALSE", "keyUsage=critical,digitalSignature", NAMES)
WRONG_NAME = "is not valid for|is for another name"
P256 = ("ec", "-pkeyopt", "ec_paramgen_curve:P-256")


@dataclasses.dataclass
class Shape:
    name: str
    chain: pathlib.Path
    key: pathlib.Path
    bundle: pathlib.Path
    # A pattern for the error, or None for a certificate that is trusted.
    refusal: str | None
    # Clients' certificates are not checked for a host name.
    suits_clients: bool


class Issuer:
    def __init__(self, folder):
        self.folder = folder
        (folder / "empty.cnf").touch()

    def openssl(self, *arguments):
        subprocess.run(["openssl", *arguments], cwd=self.folder, check=True, capture_output=True)

    def make(self, name, *extensions, by=None, key=P256, options=(), days=2):
        self.openssl("req", "-new", "-config", "empty.cnf", "-newkey", *key, "-nodes", "-subj", f"/CN={HOST if 'cn' in name else name}",
                     "-keyout", f"{name}.key", "-out", "request")
        (self.folder / "extensions").write_text("\n".join(extensions))
        signer = ("-CA", f"{by}.crt", "-CAkey", f"{by}.key") if by else ("-key", f"{name}.key")
        self.openssl("x509", "-req", "-in", "request", *signer, "-days", str(days), "-extfile", "extensions", "-out", f"{name}.crt", *options)
        return name

    def shape(self, name, chain, bundle, refusal=None, suits_clients=False):
        def joined(suffix, names):
            path = self.folder / f"{name}.{suffix}"
            path.write_text("".join((self.folder / f"{each}.crt").read_text() for each in names))
            return path

        return Shape(name, joined("chain", chain), self.folder / f"{chain[0]}.key", joined("bundle", bundle), refusal,
                     suits_clients or refusal is None)


def all_shapes(folder):
    issuer = Issuer(folder)
    make, shape = issuer.make, issuer.shape
    root, rsa = make("root", *CA), make("rsa-root", *CA, key=("rsa:2048",))
    middle, usual = make("middle", *CA, by=root), make("usual", *LEAF, by=root)
    below, own = make("below", *LEAF, by=middle), make("own", *LEAF)
    narrow = make("narrow", *CA, "nameConstraints=critical,permitted;DNS:example.com", by=root)
    edwards = make("edwards-root", *CA, key=("ed25519",))

    def leaf(name, *extensions, refusal=None, by=root, suits_clients=False, **options):
        return shape(name, [make(name, *(extensions or LEAF), by=by, **options)], [by], refusal, suits_clients)

    return [
        shape("usual", [usual], [root]),
        shape("chain", [below, middle], [root]),
        shape("self-signed", [own], [own]),
        shape("intermediate", [below], [middle]),
        shape("pinned", [usual], [usual]),
        leaf("ed25519", by=edwards, key=("ed25519",)),
        leaf("p521", key=("ec", "-pkeyopt", "ec_paramgen_curve:P-521")),
        leaf("pss", by=rsa, options=("-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:digest")),
        leaf("expired", refusal="expired", days=-1),
        leaf("wrong-name", *LEAF[:2], "subjectAltName=DNS:other.example", refusal=WRONG_NAME, suits_clients=True),
        leaf("cn-only", *LEAF[:2], refusal=WRONG_NAME, suits_clients=True),
        leaf("wrong-usage", *LEAF, "extendedKeyUsage=codeSigning", refusal="extended key usage"),
        leaf("sha1", refusal="SHA-1", options=("-sha1",)),
        shape("unknown-ca", [usual], [rsa], "unknown CA"),
        shape("leaf-as-ca", [make("forged", *LEAF, by=usual), usual], [root], "not a CA"),
        shape("constrained", [make("outside", *LEAF, by=narrow), narrow], [root], "name constraints"),
    ]
