"""Runs a component's wasi:cli/run in wasmtime, with the network and the standard streams: run.py COMPONENT."""

import sys

import wasmtime
from wasmtime import _ffi, component

config = wasmtime.Config()
config.cranelift_opt_level = "none"  # compiling takes longer than running
engine = wasmtime.Engine(config)

wasi = wasmtime.WasiConfig()
wasi.inherit_stdin()
wasi.inherit_stdout()
wasi.inherit_stderr()
# The package has no methods for these two functions of wasmtime's C API.
_ffi.wasi_config_inherit_network(wasi.ptr())
_ffi.wasi_config_allow_ip_name_lookup(wasi.ptr(), True)
store = wasmtime.Store(engine)
store.set_wasi(wasi)
store.set_wasi_http()

linker = component.Linker(engine)
linker.add_wasip2()
linker.add_wasi_http()
program = component.Component.from_file(engine, sys.argv[1])
instance = linker.instantiate(store, program)
interface = next(name for name in program.type.exports(engine) if name.startswith("wasi:cli/run@"))
run = instance.get_func(store, instance.get_export_index(store, "run", instance.get_export_index(store, interface)))
sys.exit(0 if run(store).tag == "ok" else 1)
