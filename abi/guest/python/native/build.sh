#!/usr/bin/env bash
# Builds the libraries that `guesthand build` merges into the interpreter: build.sh [FOLDER...], or all of them. Each folder
# has a recipe.sh, and its sources.sha256 has the hashes of what that fetches. NAME-VERSION.zip and LICENSES are the results,
# and are committed. After a change of version, PIN=1 adds the new hashes.
#
# WORK is a folder in which ../engine/build.sh has run. Besides its tools this needs perl, gcc, tclsh, micromamba, the Rust
# of rust.sh, and in PYTHON the packages pip, setuptools, maturin, cffi and pybind11. All take 20 minutes of processor time.
set -euo pipefail
native=$(cd "$(dirname "$0")" && pwd)
work=${WORK:?name the folder in which the interpreter was built}
python=$(command -v "${PYTHON:-python3.13}")
jobs=${JOBS:-$(nproc)}
. "$native/rust.sh"

# download FILE REQUIREMENT OPTION gets a file from PyPI. pip runs the code of a source package, so it checks the hash first.
download() (
	cd "$work"
	if [ ! -f "$1" ]; then
		sum=$(grep -sF "  $1" "$here/sources.sha256") || [ -n "${PIN-}" ] || { echo "$here/sources.sha256 lacks $1" >&2 && return 1; }
		PATH=${python%/*}:$PATH "$python" -m pip download -q --no-deps --no-build-isolation "$3" :all: \
			-r <(echo "$2 ${sum:+--hash=sha256:${sum%% *}}")
	fi
	pinned "$1"
)

# sdist NAME VERSION unpacks a source package of PyPI into $source.
sdist() {
	version=$2
	source=$work/$1-$2
	download "$1-$2.tar.gz" "$1==$2" --no-binary
	[ -d "$source" ] || tar -C "$work" -xf "$source.tar.gz"
}

# change FILE EXPRESSION edits a source file with sed, and fails if that changes nothing. The file keeps its date if it
# has this change already.
change() {
	[ -f "$1.original" ] || cp "$1" "$1.original"
	sed -E "$2" "$1.original" >changed
	! cmp -s changed "$1.original" || { echo "$1 has nothing that matches $2" >&2 && return 1; }
	cmp -s changed "$1" || cp changed "$1"
}

# glue ARGUMENT... compiles the C files of the recipe's folder into glue.a.
glue() {
	rm -f glue.arguments
	archive glue "${headers[@]}" "$@" "$here"/*.c
}

# link "MODULE..." ARCHIVE... makes the shared library that has these modules.
link() {
	local module exports=()
	modules=$1
	for module in $modules; do exports+=("--export=PyInit_${module##*.}"); done
	wasm-ld-19 -shared --experimental-pic -Bsymbolic --no-export-dynamic --strip-all --fatal-warnings \
		--unresolved-symbols=import-dynamic "${exports[@]}" -o library.so "${@:2}" "$($CC -print-libgcc-file-name)"
}

# zlib compiles zlib.a. The interpreter keeps its own copy to itself.
zlib() {
	archive zlib -DHAVE_UNISTD_H "$@" "$work"/zlib/*.c
}

# wrapper NAME writes the package that maturin puts around a module without any Python.
wrapper() {
	mkdir -p "$1"
	printf '%s\n' "from .$1 import *" "__doc__ = $1.__doc__" "__all__ = $1.__all__" >"$1/__init__.py"
}

# pack PACKAGE LICENSE... writes the results. PACKAGE is the folder with the part in Python. $companion can name a wheel.
pack() {
	"$python" -B "$native/pack.py" "$here" "${modules%% *}" "$source/PKG-INFO" "${companion-}" "$@"
}

[ $# != 0 ] || set -- "$native"/*/
for folder; do (
	here=$native/$(basename "$folder")
	out=$work/libraries/$(basename "$folder")
	. "$native/../engine/toolchain.sh"
	flags+=(-fPIC)
	mkdir -p "$out"
	cd "$out"
	. "$here/recipe.sh"
	# TestBuiltFromSources compares the tree with these sums.
	cd "$here"
	printf '%s\n' * | grep -vx SHA256SUMS | xargs sha256sum >SHA256SUMS
); done
