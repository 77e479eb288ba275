"""Random numbers at the top level. They are part of the image, so all messages find the same ones. That is safe if

- they have only seeded a random.Random, which each run seeds again;
- the module that drew them expects a fork, see _fork.py;
- a package.toml says so, with the key `shares`.

The host learns who has drawn the others, and then keeps no image unless the operator allows them."""

import os
import sys
import time
from _weakref import ref
from collections.abc import Iterable
from types import FrameType, FunctionType, MethodType
from typing import Any

import _fork
import _guesthand as host
import _threads
from _importer import adapt
from guesthand import _unfinished

Site = tuple[tuple[str, str, str], ...]  # module, function and place of each call, from the draw up to a top level

SEED = 32  # bytes
EQUALITY = 2, 3  # == and != in the argument of COMPARE_OP

draw = os.urandom
starting: bool = _fork.due
sites: dict[Site, None] = {}  # in their order
generators: dict[int, Any] = {}  # weak references to those without a fixed seed, by id
seeded: dict[int, tuple[Any, Site, object]] = {}  # those that the top level has seeded: where, and with which state


def is_platform(frame: FrameType) -> bool:
    module = str(frame.f_globals.get("__name__"))
    ours = module.startswith("_") or module.partition(".")[0] in sys.stdlib_module_names
    return ours and not _unfinished.is_own(frame.f_code.co_filename)


def find_site() -> Site:
    """The site is empty for what the standard library and the preparations of packages draw for themselves."""
    site = []
    frame: FrameType | None = sys._getframe()
    while frame:
        code, module = frame.f_code, str(frame.f_globals.get("__name__"))
        if module.startswith(("_prepare_", "_rehearsal")):
            return ()
        if not is_platform(frame):
            site.append((module, code.co_qualname, f"{code.co_filename}:{frame.f_lineno}"))
        if code.co_name == "<module>":
            return tuple(site)
        frame = frame.f_back
    return tuple(site) or (("", "", _threads.stack[-1].place or "a thread"),)


def shared_bytes(size: int) -> bytes:
    """They are as random as others, but the host does not count them."""
    made = bytearray()
    while len(made) < size:
        made += bytes.fromhex(host.attribute("start.seed").decode())
    return bytes(made[:size])


def urandom(module: object, size: int, /) -> bytes:
    if not starting or size <= 0:
        return draw(size)
    sites[find_site()] = None
    return shared_bytes(size)


def is_time(seed: object) -> bool:
    now = time.time()
    units = 1, 1e3, 1e6, 1e9
    return isinstance(seed, (int, float)) and any((now - 5) * unit < seed < (now + 5) * unit for unit in units)


def adapt_random(random: Any) -> None:
    plain, plain_get, plain_set = random.Random.seed, random.Random.getstate, random.Random.setstate
    unfixed: set[int] = set()  # the hashes of the states that were taken from generators without a fixed seed
    module_is_fixed = False

    def follow(generator: Any, fixed: bool) -> None:
        nonlocal module_is_fixed
        key = id(generator)
        generators.pop(key, None)
        if starting:
            check_unused(key)
        if generator is random._inst:
            module_is_fixed = fixed
        elif _fork.due and not fixed:
            generators[key] = ref(generator, lambda dead: generators.pop(key, None))

    def seed(self: Any, a: Any = None, version: int = 2) -> None:
        follow(self, fixed=a is not None and not (starting and is_time(a)))
        if a is not None or not starting:
            plain(self, a, version)
            return
        plain(self, int.from_bytes(shared_bytes(SEED)))
        if self is not random._inst:
            seeded[id(self)] = self, find_site(), plain_get(self)

    def getstate(self: Any) -> Any:
        state = plain_get(self)
        if _fork.due and (id(self) in generators or (self is random._inst and not module_is_fixed)):
            unfixed.add(hash(state[1]))
        return state

    def setstate(self: Any, state: Any) -> None:
        """copy and pickle call it. A copy has a fixed seed if its original has one."""
        follow(self, fixed=hash(tuple(state[1])) not in unfixed)
        plain_set(self, state)
        if starting and id(self) in generators:
            seeded[id(self)] = self, find_site(), plain_get(self)

    for method in seed, getstate, setstate:
        setattr(random.Random, method.__name__, method)
        setattr(random, method.__name__, MethodType(method, random._inst))


def adapt_uuid(uuid: Any) -> None:
    """A handler has no network card, so uuid1 takes a random node. The search for a card would start programs."""
    uuid._GETTERS.clear()


def check_unused(key: int) -> None:
    """What a generator has given to the top level counts as a draw."""
    if key in seeded:
        generator, site, state = seeded.pop(key)
        if sys.modules["random"].Random.getstate(generator) != state:
            sites[site] = None


def compares_pid(values: Iterable[Any], module: str, classes: bool = True) -> bool:
    """Reports whether a function or method takes the process id, and tests something called pid for equality. To put it
    into an id is not enough."""
    compare = __import__("_opcode_metadata").opmap["COMPARE_OP"]
    for value in values:
        if type(value) in (classmethod, staticmethod):
            value = value.__func__
        if type(value) is FunctionType and value.__module__ == module and "getpid" in value.__code__.co_names:
            code = value.__code__
            kept = any("pid" in name.lower() for name in code.co_names if name != "getpid")
            operations = zip(code.co_code[::2], code.co_code[1::2], strict=True)
            if kept and any(op == compare and argument >> 5 in EQUALITY for op, argument in operations):
                return True
        elif classes and issubclass(type(value), type) and compares_pid(vars(value).values(), module, classes=False):
            return True
    return False


def is_safe(site: Site, shares: tuple[str, ...]) -> bool:
    for module, function, place in site:
        if _unfinished.is_own(place):
            break
        if f"{module}:{function}".startswith(shares):
            return True
    drawer = site[0][0]
    if any(module == drawer for _, module in _fork.in_child):
        _fork.drawers.add(drawer)
        return True
    return drawer in sys.modules and compares_pid(vars(sys.modules[drawer]).values(), drawer)


def unsafe_sites() -> list[Site]:
    section = host.attribute("section.guesthand.shares")
    shares = tuple(section.decode().split("\n")) if isinstance(section, bytes) else ()
    return [site for site in sites if site and not is_safe(site, shares)]


def lines(site: Site) -> list[str]:
    """Each has a package, or nothing for the author's code, and a place."""
    return [f" {place}" if _unfinished.is_own(place) else f"{module.partition('.')[0]} {place.lstrip('/')}"
            for module, _, place in site]


def report_so_far() -> None:
    before = host.share(False)
    for site in unsafe_sites():
        host.attribute("start.draw." + "\n".join(lines(site)))
        draw(1)
        del sites[site]
    host.share(before)


def report() -> None:
    """Runs at the end of the start."""
    global starting
    starting = False
    for key in list(seeded):
        check_unused(key)
    report_so_far()
    sites.clear()


def renew() -> None:
    """Runs before each message."""
    if not _fork.due:
        return
    _fork.due = _threads.fresh
    if random := sys.modules.get("random"):
        random.seed()
        for weak in list(generators.values()):
            if (generator := weak()) is not None:
                random._random.Random.seed(generator, int.from_bytes(draw(SEED)))
                generator.gauss_next = None
    if getattr(sys.modules.get("uuid"), "_node", None):
        vars(sys.modules["uuid"])["_node"] = None
    _fork.fork()


adapt["random"] = adapt_random
adapt["uuid"] = adapt_uuid
vars(os)["urandom"] = MethodType(urandom, os)
