# shellcheck shell=bash disable=SC2034,SC2154
sdist pydantic_core 2.50.5
# Each pydantic runs with exactly one version of its core.
companion=$work/pydantic-2.14.4-py3-none-any.whl
download "${companion##*/}" pydantic==2.14.4 --only-binary

# The stack has room for as many levels of nesting as on other machines.
change "$source/src/recursion_guard.rs" 's/target_family = "wasm", //'
# A length above 32 bits means no limit. get_as reads all lengths of a schema.
change "$source/src/tools.rs" '/Some\(t\) => t.extract\(\).map\(Some\)/i\
Some(t) if key == "max_length" && t.extract::<u64>().is_ok_and(|n| n > usize::MAX as u64) =>\
pyo3::types::PyInt::new(key.py(), usize::MAX).as_any().extract().map(Some).map_err(Into::into),'

crate "$source" _pydantic_core
link pydantic_core._pydantic_core _pydantic_core.a
pack "$source/python/pydantic_core" "$source/LICENSE"
