"""Reads the descriptions of the services whose clients the handler makes, and of the operations that it calls."""

import gc
import sys
from functools import lru_cache, partial
from types import FunctionType
from typing import Any

import _authored
from _rehearsal import answered, guess

PACKAGES = "boto3 botocore s3transfer jmespath dateutil urllib3 certifi six"
MAX_SERVICES = 4
MAX_HOOKS = 512
TOO_LARGE = {"ec2", "quicksight", "sagemaker"}  # messages that do not use them would lack that memory
# A client remembers the older name of each event, which is slow to find.
EVENTS = """provide-client-params before-parameter-build before-endpoint-resolution before-call request-created
choose-signer before-sign before-send before-parse response-received needs-retry after-call""".split()

botocore: Any = sys.modules["botocore"]


class Cache(dict[Any, Any]):
    """Lets a loader know what another has read, as long as both search the same folders."""

    def __init__(self, folders: list[str], other: Any) -> None:
        self.folders = folders
        self.other = other

    def __contains__(self, key: object) -> bool:
        return super().__contains__(key) or (self.folders == self.other.search_paths and key in self.other._cache)

    def __missing__(self, key: object) -> Any:
        return self.other._cache[key]


def remember_signatures() -> None:
    """Each session inspects the same hundreds of hooks."""
    inspect = botocore.hooks.accepts_kwargs
    known = lru_cache(maxsize=MAX_HOOKS)(inspect)

    def accepts_kwargs(hook: Any) -> Any:
        function = getattr(hook, "__func__", hook)
        is_builtin = type(function) is FunctionType and function.__code__.co_filename.startswith("/botocore/")
        return known(function) if is_builtin else inspect(hook)

    botocore.hooks.accepts_kwargs = accepts_kwargs


def read_services(wanted: list[tuple[str, str]]) -> None:
    """Uses a session of its own, because the default one would keep the credentials that the start lacks."""
    boto3 = sys.modules["boto3"]
    remember_signatures()
    session = boto3.Session("rehearsal", "rehearsal", region_name="us-east-1")
    if boto3.DEFAULT_SESSION:  # it has read the large files that all services need
        session._session.register_component("data_loader", boto3.DEFAULT_SESSION._loader)
        session._loader = boto3.DEFAULT_SESSION._loader
    for method, service in wanted:
        if service in session.get_available_services():
            getattr(session, method)(service)
    create, prepared = botocore.session.create_loader, session._loader

    def create_loader(*args: Any, **named: Any) -> Any:
        loader = create(*args, **named)
        loader._cache = Cache(loader.search_paths, prepared)
        return loader

    botocore.session.create_loader = create_loader


def read_operations(client: Any) -> None:
    operations = client.meta.method_to_api_mapping
    for method in sorted(_authored.names().intersection(operations)):
        operation = client.meta.service_model.operation_model(operations[method])
        wake(operation)
        service = client.meta.service_model.service_id.hyphenize()
        for event in EVENTS:
            client.meta.events._alias_event_name(f"{event}.{service}.{operation.name}")
        for shape in filter(None, (operation.input_shape, operation.output_shape)):
            for part in (shape, *shape.members.values()):
                wake(part)


def wake(model: Any) -> None:
    for kind in type(model).__mro__:
        for name, value in vars(kind).items():
            if type(value) is botocore.utils.CachedProperty:
                getattr(model, name)


def prepare() -> None:
    __import__("encodings.idna")
    for client in [o for o in gc.get_objects() if issubclass(type(o), botocore.client.BaseClient)]:
        guess(partial(read_operations, client), PACKAGES)
    wanted = [(method, service) for method in ("client", "resource") for service in _authored.first_arguments(method)
              if service not in TOO_LARGE]
    if wanted:
        guess(answered(partial(read_services, wanted[:MAX_SERVICES])), PACKAGES)
