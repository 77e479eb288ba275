# shellcheck shell=bash disable=SC2154
# A part of build.sh, for the libraries that are written in Rust.
rust_version=1.95.0

# rust_library compiles Rust's standard library. The one that Rust publishes for WebAssembly is not position-independent.
rust_library() (
	local into=$work/rust/lib/rustlib/wasm32-wasip1/lib
	[[ $(rustc -V) == "rustc $rust_version "* ]] || { echo "build.sh: needs Rust $rust_version, not $(rustc -V)" >&2 && return 1; }
	[ ! -d "$into" ] || return 0
	cd "$work"
	CONDA_PKGS_DIRS=$work/conda micromamba create -q -y -p "$work/rust-src" --no-deps -c conda-forge "rust-src=$rust_version"
	find conda -name 'rust-src-*.conda' -exec cp {} . ';'
	here=$native pinned rust-src-*.conda
	cd rust-src/lib/rustlib/src/rust/library
	export RUSTC_BOOTSTRAP=1
	__CARGO_DEFAULT_LIB_METADATA=std CARGO_TARGET_DIR=$work/rust-target \
		RUSTFLAGS="-Zforce-unstable-if-unmarked -Crelocation-model=pic $(rust_paths)" \
		cargo build -q -j "$jobs" --release --locked -p std --target wasm32-wasip1
	mkdir -p "$into"
	cp "$work"/rust-target/wasm32-wasip1/release/deps/*.{rlib,rmeta} "$into"
)

# rust_paths prints the flags that keep this machine's folders out of a library.
rust_paths() {
	local folder
	cargo fetch -q --locked --target wasm32-wasip1
	for folder in "$work" "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*; do printf -- '--remap-path-prefix=%s=. ' "$folder"; done
}

# crate FOLDER NAME ARGUMENT... compiles a crate into NAME.a, and notes the licences of all that it needs. Its Cargo.lock
# has their hashes. It is optimised for size: a higher level was no faster.
crate() (
	rust_library
	[ -f "$work/pyo3.cfg" ] || printf '%s\n' implementation=CPython version=3.13 shared=true abi3=false pointer_width=32 \
		build_flags= suppress_build_script_link_lines=true >"$work/pyo3.cfg"
	cd "$1"
	PYO3_CONFIG_FILE=$work/pyo3.cfg PYO3_BUILD_EXTENSION_MODULE=1 CARGO_TARGET_DIR=$work/target \
		CC_wasm32_wasip1=clang-19 AR_wasm32_wasip1=llvm-ar-19 CFLAGS_wasm32_wasip1="${CC#* } ${flags[*]} ${headers[*]}" \
		RUSTFLAGS="--sysroot=$work/rust -Crelocation-model=pic -Cpanic=abort $(rust_paths)" \
		CARGO_PROFILE_RELEASE_OPT_LEVEL=s CARGO_PROFILE_RELEASE_LTO=false \
		CARGO_PROFILE_RELEASE_CODEGEN_UNITS=1 CARGO_PROFILE_RELEASE_STRIP=false \
		cargo rustc -j "$jobs" --release --locked --lib --target wasm32-wasip1 --crate-type staticlib \
		--message-format json-render-diagnostics "${@:3}" >"$out/crates.json"
	cp "$work/target/wasm32-wasip1/release/lib$2.a" "$out/$2.a"
)
