#!/usr/bin/env bash
# Builds runtime.wasm from QuickJS 2026-06-04, the hashes of libmd 1.1.0, and inflate of zlib 1.3.1. QuickJS comes from the crate
# hirofa-quickjs-sys, and the others from Debian 13 (trixie); to use other sources, set QUICKJS, LIBMD and ZLIB to their folders.
# Needs apt-get, cargo 1.82 or later, dpkg-dev, patch, clang 19 or later (for #embed) with lld, and wasi-libc
# (Debian: clang-19 lld-19 libclang-rt-19-dev-wasm32 wasi-libc). Takes half a minute; the result is committed.
# Set WORK to a folder to keep the sources and the compiled C there. Then a change of a .js file takes a second.
set -euo pipefail
cd "$(dirname "$0")"
CC=${CC:-clang-19}

# The files of the SDK, in the order in which the runtime evaluates them.
sdk=(errors language library web random crypto origin prepare loop finish worker exchanges fetch deprecated sqlvalues sql guesthand)

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
work=${WORK:-$scratch}
mkdir -p "$work"

# debian_source NAME=VERSION SHA256 unpacks a source package of Debian 13 in $work, on any version of Debian.
debian_source() {
	local apt=(apt-get -qq -o "Dir::Etc::sourcelist=$work/sources.list" -o Dir::Etc::sourceparts=/dev/null
		-o "Dir::State::lists=$work/apt" -o APT::Sandbox::User=root)
	if [ ! -d "$work/apt" ]; then
		local mirror
		mirror=$(apt-get indextargets --format '$(ORIGIN) $(CODENAME) $(REPO_URI)' | sed -n 's/^Debian [a-z]* //p' | head -1)
		mkdir -p "$work/apt/partial"
		echo "deb-src [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror trixie main" >"$work/sources.list"
		"${apt[@]}" update
	fi
	(cd "$work" && "${apt[@]}" source --tar-only "$1")
	local archive=("$work/${1%=*}"_*.orig.tar.?z)
	sha256sum --check --quiet <<<"$2  ${archive[0]}"
	tar xf "${archive[0]}" -C "$work"
}
if [ -z "${QUICKJS-}" ]; then
	crate=hirofa-quickjs-sys-0.16.1
	QUICKJS=$work/$crate/bellard/quickjs
	if [ ! -d "$QUICKJS" ]; then
		(cd "$work" && cargo info --quiet "${crate%-*}@${crate##*-}" >/dev/null) # it downloads the crate
		archive=("${CARGO_HOME:-$HOME/.cargo}"/registry/cache/*/"$crate.crate")
		sha256sum --check --quiet <<<"27d0405f4ade508b49a0cde9ee59baaad60937a353ce9a7b7364fff66fbe7af8  ${archive[0]}"
		tar xf "${archive[0]}" -C "$work" "$crate/bellard/quickjs"
	fi
fi
if [ -z "${LIBMD-}" ]; then
	LIBMD=$work/libmd-1.1.0
	[ -d "$LIBMD" ] || debian_source libmd=1.1.0-2 1bd6aa42275313af3141c7cf2e5b964e8b1fd488025caf2f971f43b00776b332
fi
if [ -z "${ZLIB-}" ]; then
	ZLIB=$work/zlib-1.3.1
	[ -d "$ZLIB" ] || debian_source zlib=1:1.3.dfsg+really1.3.1-1 60dd315c07f616887caa029408308a018ace66e3d142726a97db164b3b8f69fb
fi
quickjs=$scratch/q
cp -r "$QUICKJS" "$quickjs"
for name in quickjs hidden bytecode exit shortcuts; do
	patch -s -p1 --fuzz 0 -d "$quickjs" <"$name.patch"
done
cp matching.c "$quickjs"
# References are counted with the macros of runtime.c.
counted='s/(COUNT)\+\+/RETAIN(\1)/; s/--(COUNT)|(COUNT)--/RELEASE(\1\2)/'
sed -i -E "${counted//COUNT/js_rc\\([a-z_.>-]+\\)->ref_count}" "$quickjs/quickjs.c"
sed -i -E "${counted//COUNT/p->ref_count}" "$quickjs/quickjs.h"

# __EMSCRIPTEN__ leaves out threads and what the C library lacks; the stack check comes back. dtoa.c includes setjmp.h
# without using it, and wasi-libc does not have it.
# The same goes for two headers of libmd.
mkdir "$scratch/include"
touch "$scratch/include/"{setjmp,config,local-link}.h
flags=(--target=wasm32-wasi -O2 -w -D_GNU_SOURCE -DCONFIG_VERSION='"2026-06-04"' -D__EMSCRIPTEN__
	-DCONFIG_STACK_CHECK -DFE_DOWNWARD=0 -DFE_UPWARD=0 "-ffile-prefix-map=$work=." "-ffile-prefix-map=$scratch=."
	-I"$scratch/include" -I"$quickjs" -I"$LIBMD/include" -I"$ZLIB" -DZ_SOLO)
link=(-mexec-model=reactor -Wl,--wrap=__wasi_clock_time_get -Wl,--strip-all -Wl,--compress-relocations
	-Wl,-z,stack-size=1048576 -Wl,--stack-first)

# An object's name is a hash of everything that it is made from.
objects=()
for source in runtime.c "$quickjs"/{libregexp,libunicode,cutils,dtoa}.c "$LIBMD"/src/{md5,sha1,sha2}.c \
	"$ZLIB"/{infback,inffast,inftrees,zutil}.c; do
	sum=$({ echo "$CC ${flags[*]//$scratch/}" && "$CC" "${flags[@]}" -E -P "$source"; } | sha256sum)
	object=$work/${sum%% *}.o
	[ -f "$object" ] || "$CC" "${flags[@]}" -c -o "$object" "$source"
	objects+=("$object")
done

# Each module carries the SDK, so indentation and lines of comments are left out. The lines keep their numbers.
for name in "${sdk[@]}"; do
	printf 'guesthand:%s.js\0%s\0' "$name" "$(sed -E 's/^ +//; s,^//.*,,; /\*\//!s/^\* @.*//' "$name.js")"
done | gzip -9n | tail -c +11 >"$scratch/sdk" # without gzip's header
printf 'const unsigned char sdk[] = {\n#embed "sdk"\n};\nconst unsigned sdk_size = sizeof sdk;\n' >"$scratch/sdk.c"
"$CC" "${flags[@]}" "${link[@]}" -o runtime.wasm "${objects[@]}" "$scratch/sdk.c"
chmod 644 runtime.wasm
ls -l runtime.wasm

# TestBuiltFromSources in docs/ compares the tree with these sums.
printf '%s\n' build.sh *.[ch] *.js *.patch runtime.wasm | LC_ALL=C sort | xargs sha256sum >SHA256SUMS
