#!/usr/bin/env bash
# Builds adapter.wasm and the handlers in testdata with the toolchain in GUESTHAND_TEST_RUST, which .make/rust provides.
# Without it they stay as they are.
#
# With --check it writes nothing. It runs clippy, and compares the modules with their sources. But another version of
# rustc writes other code, so then it runs this folder's tests with the new modules instead.
set -euo pipefail
cd "$(dirname "$0")"

recorded="rustc 1.99.1 and wasm-component-ld 0.5.30"
check=no
[ "${1-}" = --check ] && check=yes
if [ ! -x "${GUESTHAND_TEST_RUST-}/bin/rustc" ]; then
	echo "guests: Rust for wasm32-wasip2 is not here (eval \"\$(.make/rust)\"); the adapter for WASI 0.2 stays as it is"
	exit 0
fi
PATH=$GUESTHAND_TEST_RUST/bin:$PATH
version=$(rustc --version | cut -d' ' -f1,2)
# Another linker writes other bytes too, and so does the stand-in for it.
if cmp -s "$GUESTHAND_TEST_RUST/bin/wasm-component-ld" ../../../../../../.make/rust.d/wasm-component-ld; then
	version+=" without its own linker"
else
	version+=" and $(wasm-component-ld --version)"
fi
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/testdata"
modules=()

# build compiles one module: build MODULE SOURCE FLAGS...
build() {
	local module=$1 source=$2 common=(--edition 2021 --target wasm32-wasip2 -C panic=abort -D warnings)
	shift 2
	if [ "$check" = yes ]; then
		clippy-driver "${common[@]}" "$@" --emit metadata "$source" -o "$work/lint.rmeta"
	fi
	rustc "${common[@]}" -C opt-level=s -C lto -C codegen-units=1 -C strip=symbols "$@" "$source" -o "$work/$module"
	modules+=("$module")
}

core=(-C linker=rust-lld -C linker-flavor=wasm-ld) # links a core module, and no component

# The adapter is a shared library without a C library. With -Bsymbolic, it does not import its own functions.
build adapter.wasm adapter/lib.rs --crate-name adapter --crate-type cdylib "${core[@]}" \
	-C link-self-contained=no -C "link-args=-shared -Bsymbolic --experimental-pic"
build testdata/command.wasm testdata/probe.rs -C linker=wasm-component-ld
build testdata/native.wasm testdata/probe.rs --cfg native --crate-type cdylib "${core[@]}"
build testdata/web.wasm testdata/web.rs --crate-type cdylib "${core[@]}"

stale=0
other=no
for module in "${modules[@]}"; do
	if cmp -s "$work/$module" "$module"; then
		continue
	elif [ "$check" = no ]; then
		install -m 644 "$work/$module" "$module"
		echo "guests: $module for WASI 0.2 rebuilt"
	elif [ "$version" = "$recorded" ]; then
		echo "guests: $PWD/$module differs from its source; run make guests" >&2
		stale=1
	else
		other=yes
	fi
done
if [ "$other" = yes ]; then
	echo "guests: the adapter for WASI 0.2 was built with $recorded, here is $version: testing a new build"
	echo "{\"Replace\":{\"$PWD/adapter.wasm\":\"$work/adapter.wasm\"}}" >"$work/overlay.json"
	GUESTHAND_TEST_WASIP2=$work go test -count=1 -overlay "$work/overlay.json" . || stale=1
fi
exit "$stale"
