"""Makes a refusal of what this build lacks. Pillow's own errors call a good picture damaged, so jobs skip it."""

from collections.abc import Callable
from types import ModuleType
from typing import IO, Any, NoReturn

from _packages import Execute

CODECS = {"jpeg2k": "JPEG 2000", "libtiff": "compressed TIFF"}
AVIF_BRANDS = b"avif", b"avis"
CONTAINER_BRANDS = b"mif1", b"msf1"  # AVIF shares them with HEIC


def why(what: str) -> str:
    return f"Pillow has no {what} in a handler; leave this job to another worker"


def refuse(what: str) -> NoReturn:
    import _refusals
    raise _refusals.counted(OSError(why(what)))


def may_be_avif(head: bytes) -> bool:
    return head[4:8] == b"ftyp" and head[8:12] in AVIF_BRANDS + CONTAINER_BRANDS


def open_avif(file: IO[bytes], name: object = None) -> NoReturn:
    head = file.read(64)
    if not any(brand in head for brand in AVIF_BRANDS):
        raise SyntaxError("not an AVIF file")  # Pillow then tries its other formats
    refuse("AVIF")


def save_avif(*args: object) -> NoReturn:
    refuse("AVIF")


def register_avif(image: Any) -> None:
    image.register_open("AVIF", open_avif, may_be_avif)
    image.register_save("AVIF", save_avif)
    image.register_save_all("AVIF", save_avif)
    image.register_extensions("AVIF", [".avif", ".avifs"])


def checking(get: Callable[..., Any]) -> Callable[..., Any]:
    def get_codec(mode: str, name: str, *args: Any, **named: Any) -> Any:
        if name in CODECS:
            refuse(CODECS[name])
        return get(mode, name, *args, **named)

    return get_codec


def image(module: ModuleType, execute: Execute) -> None:
    execute(module)
    load_plugins = module.init

    def init() -> Any:
        """Older versions have no plug-in for AVIF, but may stand in for a version that has."""
        loaded = load_plugins()
        if "AVIF" not in module.OPEN:
            register_avif(module)
        return loaded

    vars(module).update(init=init, _getdecoder=checking(module._getdecoder), _getencoder=checking(module._getencoder))


def avif(module: ModuleType, execute: Execute) -> None:
    execute(module)
    register_avif(module.Image)


def colour_profiles(module: ModuleType, execute: Execute) -> None:
    import _absent
    execute(module)
    vars(module)["core"] = _absent.module("PIL.ImageCms.core", why("colour profiles"))


adapters = {"PIL.Image": image, "PIL.AvifImagePlugin": avif, "PIL.ImageCms": colour_profiles}
