"""Takes the place of Python's module. The host does TLS and verifies certificates, so settings have no effect."""


class SSLError(OSError):
    pass


class SSLCertVerificationError(SSLError, ValueError):
    pass


class SSLWantReadError(SSLError):
    pass


SSLWantWriteError = SSLZeroReturnError = SSLSyscallError = SSLEOFError = SSLWantReadError
CertificateError = SSLCertVerificationError


class Setting(int):
    """A constant of the module or of one of its enumerations."""

    def __getattr__(self, name):
        return Setting()

    def __call__(self, *args, **named):
        refuse()


def refuse(*args, **named):
    import _refusals
    raise _refusals.watched(SSLError("this part of ssl is not available: the host does TLS, and shows no certificate"))


get_server_certificate = get_protocol_name = cert_time_to_seconds = refuse
DER_cert_to_PEM_cert = PEM_cert_to_DER_cert = RAND_add = RAND_bytes = RAND_status = refuse
refuse.absent = "a function of ssl, but the host does TLS"  # for the report of build


class SSLContext:
    post_handshake_auth = None
    check_hostname = True
    options = verify_flags = verify_mode = minimum_version = maximum_version = Setting()

    def __init__(self, *args, **named):
        pass

    def wrap_socket(self, sock, *args, server_hostname=None, **named):
        sock.start_tls(server_hostname)
        return sock

    def __getattr__(self, name):
        return lambda *args, **named: None


SSLSocket = SSLObject = type(None)
OPENSSL_VERSION = "OpenSSL 3.0.0, by the host"
OPENSSL_VERSION_NUMBER = 0x30000000
OPENSSL_VERSION_INFO = 3, 0, 0, 0, 0
HAS_SNI = True


def get_default_verify_paths() -> "tuple[str | None, ...]":
    """Answers as on a system without certificate files. Packages ask in order to load those into a context."""
    from collections import namedtuple
    paths = namedtuple("paths", "cafile capath openssl_cafile_env openssl_cafile openssl_capath_env openssl_capath")
    return paths(None, None, "SSL_CERT_FILE", "/etc/ssl/cert.pem", "SSL_CERT_DIR", "/etc/ssl/certs")


def create_default_context(*args, **named):
    return SSLContext()


_create_default_https_context = _create_unverified_context = _create_stdlib_context = create_default_context


def __getattr__(name):
    if name.startswith("__"):
        raise AttributeError(name)
    return Setting()
