"""Reads connection strings as libpq does: URLs, and lists of key=value."""

import os
import re
from urllib.parse import unquote_to_bytes

from .driver import ConninfoOption, OperationalError

# libpq's keywords. After a colon comes the environment variable.
_keywords = b"""
    service:PGSERVICE user:PGUSER password:PGPASSWORD passfile:PGPASSFILE channel_binding:PGCHANNELBINDING
    connect_timeout:PGCONNECT_TIMEOUT dbname:PGDATABASE host:PGHOST hostaddr:PGHOSTADDR port:PGPORT
    client_encoding:PGCLIENTENCODING options:PGOPTIONS application_name:PGAPPNAME fallback_application_name keepalives
    keepalives_idle keepalives_interval keepalives_count tcp_user_timeout sslmode:PGSSLMODE
    sslnegotiation:PGSSLNEGOTIATION sslcompression sslcert:PGSSLCERT sslkey:PGSSLKEY sslcertmode sslpassword
    sslrootcert:PGSSLROOTCERT sslcrl sslcrldir sslsni requirepeer require_auth ssl_min_protocol_version
    ssl_max_protocol_version gssencmode:PGGSSENCMODE krbsrvname gsslib gssdelegation replication
    target_session_attrs:PGTARGETSESSIONATTRS load_balance_hosts:PGLOADBALANCEHOSTS
"""
_compiled = {b"port": b"5432"}
_unset = {
    key: ConninfoOption(key, variable or None, _compiled.get(key), None, key, b"*" if b"password" in key else b"", 20)
    for key, _, variable in (word.partition(b":") for word in _keywords.split())
}
_variables = {option.envvar.decode(): key for key, option in _unset.items() if option.envvar}

_pair = re.compile(rb"([^=\s]*)\s*(?:(=)\s*(?:'((?:[^'\\]|\\.)*)('?)|((?:[^\s\\]|\\.?)*)))?\s*", re.DOTALL)
_escaped = re.compile(rb"\\(.?)", re.DOTALL)
_url = re.compile(rb"postgres(?:ql)?://(?:([^:@/]*)(?::([^@/]*))?@)?([^/?]*)(?:/([^?]*))?(?:\?(.*))?", re.DOTALL)
_address = re.compile(rb"(?:\[([^\]]+)\]|([^:\[]*))(?::(.*))?", re.DOTALL)
_bad_percent = re.compile(rb"%(?:00|(?![0-9a-fA-F]{2}))")


class Conninfo:
    @classmethod
    def get_defaults(cls) -> list[ConninfoOption]:
        return options(defaults())

    @classmethod
    def parse(cls, conninfo: bytes) -> list[ConninfoOption]:
        return options(read(conninfo))


def options(values: dict[bytes, bytes]) -> list[ConninfoOption]:
    return list((_unset | {key: _unset[key]._replace(val=value) for key, value in values.items()}).values())


def defaults() -> dict[bytes, bytes]:
    return _compiled | {_variables[name]: os.environ[name].encode() for name in os.environ if name in _variables}


def read(conninfo: bytes) -> dict[bytes, bytes]:
    """Returns the values that a connection string sets."""
    if 0 in conninfo:  # in the first packet, what follows it would be a setting
        raise OperationalError("a connection string cannot contain the character NUL")
    url = _url.fullmatch(conninfo)
    values = _read_url(*url.groups(b"")) if url else _read_pairs(conninfo.lstrip())
    for key in values:
        if key not in _unset:
            raise OperationalError(f'invalid connection option "{key.decode(errors="replace")}"')
    return values


def _read_pairs(text: bytes) -> dict[bytes, bytes]:
    values = {}
    for pair in _pair.finditer(text):
        key, equals, quoted, closed, plain = pair.groups()
        if not pair[0]:
            break
        if not equals:
            raise OperationalError(f'missing "=" after "{key.decode(errors="replace")}" in connection info string')
        if quoted is not None and not closed:
            raise OperationalError("unterminated quoted string in connection info string")
        value = plain if quoted is None else quoted
        values[key] = _escaped.sub(lambda m: m[1], value) if b"\\" in value else value
    return values


def _read_url(user: bytes, password: bytes, addresses: bytes, dbname: bytes, query: bytes) -> dict[bytes, bytes]:
    hosts, ports = [], []
    for text in addresses.split(b","):
        address = _address.fullmatch(text)
        if not address:
            raise OperationalError(f'invalid IPv6 host address in URI: "{text.decode(errors="replace")}"')
        hosts.append(address[1] or address[2])
        ports.append(address[3] or b"")
    parts = {b"user": user, b"password": password, b"dbname": dbname, b"host": b",".join(hosts),
             b"port": b",".join(ports)}
    values = {key: _unquote(value) for key, value in parts.items() if value}
    for parameter in filter(None, query.split(b"&")):
        key, *rest = map(_unquote, parameter.split(b"="))
        if len(rest) != 1:
            raise OperationalError(f'URI query parameter "{key.decode(errors="replace")}" needs exactly one "="')
        if (key, rest[0]) == (b"ssl", b"true"):
            values[b"sslmode"] = b"require"
        else:
            values[key] = rest[0]
    return values


def _unquote(text: bytes) -> bytes:
    if _bad_percent.search(text):
        raise OperationalError("invalid percent-encoded token in URI")  # without the text, which may be a password
    return unquote_to_bytes(text)
