#!/usr/bin/env bash
# Builds runtime.wasm.gz: CPython, its library and the time zones. All sources are packages of Debian 13 at the versions
# below. Debian removes a version some weeks after it has published a newer one. The result is committed.
#
# Needs Debian with dpkg-dev, clang 19 with lld (clang-19 lld-19 llvm-19 libclang-rt-19-dev-wasm32), and Python 3.13
# for this machine, in PYTHON. If WORK is set, the build happens there, and a second one continues it. The first one
# takes ten minutes of processor time.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
work=${WORK:-$(mktemp -d)}
[ -n "${WORK-}" ] || trap 'rm -rf "$work"' EXIT
python=$(command -v "${PYTHON:-python3.13}")
export SOURCE_DATE_EPOCH=1749600000 # the date that sys.version shows

# Debian 13's archive is where this machine's packages come from, whatever release it runs.
mkdir -p "$work"/apt/{parts,lists/partial,cache/archives/partial}
cd "$work"
sed -E 's/^Types:.*/Types: deb deb-src/; s/^Suites: [a-z]+-security.*/Suites: trixie-security/; t; s/^Suites:.*/Suites: trixie/' \
	/etc/apt/sources.list.d/debian.sources >apt/parts/debian.sources
apt=(apt-get -qq -o Dir::Etc::sourcelist=/dev/null -o Dir::Etc::sourceparts="$work/apt/parts"
	-o Dir::State::lists="$work/apt/lists" -o Dir::Cache="$work/apt/cache" -o APT::Sandbox::User=)
if [ ! -d zlib ]; then
	"${apt[@]}" update
	"${apt[@]}" source python3.13=3.13.5-2+deb13u5 zlib=1:1.3.dfsg+really1.3.1-1
	"${apt[@]}" download wasi-libc=0.0~git20241209.574b88d-2 tzdata=2026f-0+deb13u1
	for package in wasi-libc tzdata; do dpkg -x $package*.deb root; done
	mv python3.13-3.13.5 python
	mv zlib-1.3.dfsg+really1.3.1 zlib
fi

CC="clang-19 --target=wasm32-wasi --sysroot=$work/root/usr"
flags=(-O2 -g0 -w -DNDEBUG "-ffile-prefix-map=$work=.")
(cd zlib && $CC "${flags[@]}" -DHAVE_UNISTD_H -c adler32.c compress.c crc32.c deflate.c inffast.c inflate.c inftrees.c \
	trees.c uncompr.c zutil.c && llvm-ar-19 rcs libz.a ./*.o)

# Modules that need processes, files or large tables are left out.
mkdir -p build/Modules
{
	printf '*static*\nzlib zlibmodule.c -I%s/zlib\n*disabled*\n' "$work"
	printf '%s\n' _codecs_{cn,hk,iso2022,jp,kr,tw} _multibytecodec _lsprof _curses _ctypes syslog
} >build/Modules/Setup.local
cd build
[ -f Makefile ] || CONFIG_SITE=$work/python/Tools/wasm/config.site-wasm32-wasi "$work/python/configure" -q -C \
	--host=wasm32-unknown-wasi --build="$(uname -m)-linux-gnu" --with-build-python="$python" --disable-test-modules \
	--without-doc-strings --with-pymalloc --with-ensurepip=no --disable-ipv6 CC="$CC" CPP="$CC -E" AR=llvm-ar-19 \
	RANLIB=llvm-ranlib-19 CFLAGS="-g0 -ffile-prefix-map=$work=." PKG_CONFIG_LIBDIR=/nonexistent PKG_CONFIG_PATH=
libs=(libpython3.13.a Modules/_decimal/libmpdec/libmpdec.a Modules/expat/libexpat.a Modules/_hacl/libHacl_Hash_SHA2.a)
make -s -j"$(nproc)" OPT="-DNDEBUG -fwrapv -O2 -w" "${libs[@]}"

"$python" "$here/library.py" "$work/python/Lib" "$work/root/usr/share/zoneinfo" sections
$CC "${flags[@]}" -D_WASI_EMULATED_SIGNAL -D_WASI_EMULATED_GETPID -D_WASI_EMULATED_PROCESS_CLOCKS -I. -I"$work/python/Include" \
	--embed-dir="$PWD" -mexec-model=reactor -Wl,--strip-all,--stack-first,-z,stack-size=2097152 \
	-Wl,--wrap=__wasi_clock_time_get,--wrap=__wasi_random_get -o core.wasm "$here/runtime.c" "${libs[@]}" ../zlib/libz.a \
	-ldl -lwasi-emulated-signal -lwasi-emulated-getpid -lwasi-emulated-process-clocks -lm
cat core.wasm sections | gzip -9n >"$here/runtime.wasm.gz"
{
	cat "$work/python/Doc/license.rst"
	printf '\nHACL*\n-----\n\n'
	sed '/\*\//q' "$work/python/Modules/_hacl/Hacl_Hash_SHA2.c"
	printf '\nwasi-libc\n---------\n\n'
	cat "$work/root/usr/share/doc/wasi-libc/copyright"
} >"$here/LICENSES"
ls -l core.wasm sections "$here/runtime.wasm.gz"

# TestBuiltFromSources in docs/ compares the tree with these sums.
cd "$here"
printf '%s\n' build.sh *.[ch] *.py runtime.wasm.gz | grep -vx compile.py | LC_ALL=C sort | xargs sha256sum >SHA256SUMS
