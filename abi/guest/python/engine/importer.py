"""Imports modules that are custom sections of this WebAssembly module: the standard library, the SDK, the script
and its packages."""

import marshal
import sys
from _frozen_importlib import ModuleSpec
from zlib import decompress as inflate

import _guesthand as host

# Bits of the first byte of a section. Marshalled code follows, or a line with the file's name and the source.
PACKAGE, SOURCE, LIBRARY, COMPILED, DEFLATED = 1, 2, 4, 8, 16

# After the import of a module of the standard library, its function here adapts it to the host.
adapt = {}


class Importer:
    """Finds the module NAME in the section py.NAME."""

    def find_spec(self, name, path=None, target=None):
        section = host.attribute("section.py." + name)
        if not isinstance(section, bytes):
            return None
        if section[0] & COMPILED:
            return foreign(name, section[1:].partition(b"\n")[2].decode())
        package = bool(section[0] & PACKAGE)
        origin = "/" + name.replace(".", "/") + ("/__init__.py" if package else ".py")
        spec = ModuleSpec(name, self, origin=origin, loader_state=section, is_package=package)
        spec.has_location = True  # sets __file__
        if package:
            spec.submodule_search_locations.append(origin.rpartition("/")[0])
        return spec

    def create_module(self, spec):
        return None

    def exec_module(self, module):
        spec = module.__spec__
        section, spec.loader_state = spec.loader_state or host.attribute("section.py." + spec.name), None
        library = bool(section[0] & LIBRARY)
        before = host.share(library)
        try:
            exec(code(section), module.__dict__)
            if library and spec.name in adapt:
                adapt[spec.name](module)
        finally:
            host.share(before)

    def is_package(self, name):
        return self.find_spec(name).submodule_search_locations is not None

    def get_code(self, name):
        return code(self.find_spec(name).loader_state)

    def get_source(self, name):
        """Returns the source for tracebacks. Only the script has kept it."""
        if host.attribute("section.guesthand.script.name") != name.encode():
            return None
        return host.attribute("section.guesthand.script").decode()


def foreign(name, reason):
    """Stands for the spec of a module in machine code. The build may know more about it."""
    raise ImportError(reason or f"{name} is compiled for another processor, and guesthand has no build of it for handlers",
                      name=name)


def code(section):
    if section[0] & SOURCE:
        file, _, source = section[1:].partition(b"\n")
        return compile(source, file.decode(), "exec", dont_inherit=True)
    data = memoryview(section)[1:]
    return marshal.loads(inflate(data) if section[0] & DEFLATED else data)


del sys.modules["zlib"]  # so that lib/ can adapt it when a script imports it
sys.meta_path.insert(-1, Importer())  # before the search for files
