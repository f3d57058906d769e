"""Keys that sign JSON Web Tokens, and a certificate for an issuer."""

import base64
import datetime
import hmac
import ipaddress
import json
import secrets
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def without_none(values: dict[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in values.items() if value is not None}


class SigningKey:
    """A new key for RS256, PS256 or ES256."""

    def __init__(self, algorithm: str = "ES256", key_id: str = "") -> None:
        self.algorithm = algorithm
        self.key_id = key_id or secrets.token_hex(8)
        self._key: Any = ec.generate_private_key(ec.SECP256R1()) if algorithm == "ES256" else rsa.generate_private_key(65537, 2048)

    def jwk(self) -> dict[str, str]:
        numbers = self._key.public_key().public_numbers()
        common = {"kid": self.key_id, "alg": self.algorithm, "use": "sig"}
        if self.algorithm == "ES256":
            return common | {"kty": "EC", "crv": "P-256", "x": base64url(numbers.x.to_bytes(32)), "y": base64url(numbers.y.to_bytes(32))}
        return common | {"kty": "RSA", "n": base64url(numbers.n.to_bytes(256)), "e": base64url(numbers.e.to_bytes(3))}

    def token(self, claims: dict[str, Any], header: dict[str, Any] | None = None) -> str:
        """Returns a token without the fields that are None.

        The `alg` of the header may be `none`, for an empty signature, or HS256, for an HMAC with the public key as its secret.
        """
        header = {"alg": self.algorithm, "typ": "JWT", "kid": self.key_id} | (header or {})
        message = ".".join(base64url(json.dumps(without_none(part)).encode()) for part in (header, claims))
        return f"{message}.{base64url(self._sign(header['alg'], message.encode()))}"

    def _sign(self, claimed_algorithm: str, message: bytes) -> bytes:
        if claimed_algorithm == "none":
            return b""
        if claimed_algorithm == "HS256":
            public = self._key.public_key().public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo)
            return hmac.digest(public, message, "sha256")
        if self.algorithm == "ES256":
            return b"".join(number.to_bytes(32) for number in decode_dss_signature(self._key.sign(message, ec.ECDSA(hashes.SHA256()))))
        scheme = padding.PSS(padding.MGF1(hashes.SHA256()), 32) if self.algorithm == "PS256" else padding.PKCS1v15()
        return self._key.sign(message, scheme, hashes.SHA256())


def write_certificates(directory: Path) -> tuple[Path, Path]:
    """Creates an authority. Returns its certificate, and a file with a key and a certificate for localhost and 127.0.0.1."""
    authority_key = ec.generate_private_key(ec.SECP256R1())
    server_key = ec.generate_private_key(ec.SECP256R1())
    now = datetime.datetime.now(datetime.UTC)
    day = datetime.timedelta(days=1)

    def certificate(name: str, key: Any, extension: Any) -> bytes:
        issuer, subject = (x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, text)]) for text in ("test authority", name))
        builder = x509.CertificateBuilder(issuer, subject, key.public_key(), x509.random_serial_number(), now - day, now + day)
        builder = builder.add_extension(extension, critical=key is authority_key)
        return builder.sign(authority_key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)

    names = x509.SubjectAlternativeName([x509.DNSName("localhost"), x509.IPAddress(ipaddress.ip_address("127.0.0.1"))])
    authority = directory / "ca.pem"
    authority.write_bytes(certificate("test authority", authority_key, x509.BasicConstraints(ca=True, path_length=None)))
    server = directory / "server.pem"
    server.touch(0o600)
    key = server_key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    server.write_bytes(key + certificate("localhost", server_key, names))
    return authority, server
