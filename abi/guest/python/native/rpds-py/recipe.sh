# shellcheck shell=bash disable=SC2034,SC2154
sdist rpds_py 2026.12.2
# Its crate libc lacks a type that PyO3 needs for WASI.
change "$source/Cargo.lock" '/^name = "libc"/,/^checksum/{s/^version.*/version = "0.2.191"/
	s/^checksum.*/checksum = "65cd87c9a6d60536580b316ad985726104730a5151c99845f2490428ef91240a"/}'
crate "$source" rpds
link rpds.rpds rpds.a
wrapper rpds
pack rpds "$source/LICENSE"
