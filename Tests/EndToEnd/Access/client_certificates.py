"""Certificates and revocation lists, made in the test's process, so that they can expire within seconds."""

import datetime
import time

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.x509.name import _ASN1Type as StringType

PEM, DER = serialization.Encoding.PEM, serialization.Encoding.DER
OIDS = {"CN": "2.5.4.3", "O": "2.5.4.10", "UID": "1.3.6.1.4.1.57683.2"}


def date(seconds):
    return datetime.datetime.fromtimestamp(seconds, datetime.timezone.utc)


def name(text, string_type):
    """Reads a subject such as `O=team/CN=ann`."""
    pairs = (attribute.split("=") for attribute in text.split("/"))
    return x509.Name([x509.NameAttribute(x509.ObjectIdentifier(OIDS[key]), value, StringType[string_type]) for key, value in pairs])


def replace_file(path, content):
    path.with_suffix(".new").write_bytes(content)
    path.with_suffix(".new").rename(path)


class Certificate:
    """A certificate with its key. A CA with an RSA key signs with RSA-PSS."""

    def __init__(self, subject, issuer=None, *, is_ca=True, end=None, string_type="UTF8String", has_rsa_key=False):
        self.key = rsa.generate_private_key(65537, 2048) if has_rsa_key else ec.generate_private_key(ec.SECP256R1())
        self.subject, self.serial, self.name = subject, x509.random_serial_number(), name(subject, string_type)
        signer, now = issuer or self, time.time()
        builder = x509.CertificateBuilder(signer.name, self.name, self.key.public_key(), self.serial, date(now - 60), date(end or now + 3600))
        pss = padding.PSS(padding.MGF1(hashes.SHA256()), 32) if isinstance(signer.key, rsa.RSAPrivateKey) else None
        signed = builder.add_extension(x509.BasicConstraints(is_ca, None), True).sign(signer.key, hashes.SHA256(), rsa_padding=pss)
        self.pem = signed.public_bytes(PEM)
        # A client presents its chain without the root.
        self.chain = self.pem + issuer.chain if issuer else b""

    def issue(self, subject="O=system:masters/CN=ann", **options):
        return Certificate(subject, self, is_ca=False, **options)

    def write(self, path):
        """Writes the chain and the key into one file."""
        replace_file(path, self.chain + self.key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()))
        return path

    def revoke(self, *certificates, string_type="UTF8String", encoding=DER):
        now = time.time()
        entries = [x509.RevokedCertificateBuilder(each.serial, date(now)).build() for each in certificates]
        builder = x509.CertificateRevocationListBuilder(name(self.subject, string_type), date(now), date(now + 3600), [], entries)
        return builder.sign(self.key, hashes.SHA256()).public_bytes(encoding)
