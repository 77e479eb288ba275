import bcrypt
import jwt
import pems
from cryptography.fernet import Fernet
from cryptography.hazmat.backends import default_backend
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    load_pem_private_key,
    load_pem_public_key,
)
from errors import error

key = load_pem_private_key(pems.rsa, None, default_backend())
curve = load_pem_private_key(pems.ec, None)
point = load_pem_public_key(curve.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo))
fernet = Fernet(b"a" * 43 + b"=")


def job():
    return jwt.encode({"sub": "7"}, pems.rsa, "RS256")


def key_of(p, q, e=65537):
    d = pow(e, -1, (p - 1) * (q - 1))
    public = rsa.RSAPublicNumbers(e, p * q)
    return rsa.RSAPrivateNumbers(p, q, d, d % (p - 1), d % (q - 1), pow(q, -1, p), public).private_key()


def use():
    token, public = job(), key.public_key()
    yield token, jwt.decode(token, public, ["RS256"]), error(jwt.decode, token[:-8] + "A" * 8, public, ["RS256"])
    yield jwt.decode(jwt.encode({"a": 1}, curve, "ES256"), point, ["ES256"])
    yield fernet.decrypt(fernet.encrypt(b"tea")), error(fernet.decrypt, b"tea")
    yield AESGCM(bytes(32)).encrypt(bytes(12), b"tea", None), error(load_pem_private_key, b"tea", None)
    yield key_of(2**521 - 1, 2**607 - 1).key_size, error(key_of, 2**523 - 1, 2**607 - 1)  # that one is no prime
    yield rsa.generate_private_key(65537, 1024).key_size
    yield bcrypt.hashpw(b"tea", b"$2b$04$" + b"." * 22)


def secrets():
    """None of these may come twice."""
    yield ed25519.Ed25519PrivateKey.generate().private_bytes_raw()
    yield AESGCM.generate_key(128)
    yield fernet.encrypt_at_time(b"tea", 0)
    yield curve.sign(b"tea", ec.ECDSA(SHA256()))
    yield key.public_key().encrypt(b"tea", padding.PKCS1v15())[:16]
    yield bcrypt.gensalt()
