#!/usr/bin/env bash
# Builds runtime.wasm.gz: CPython, its library and the time zones. All sources are packages of Debian 13 at the versions
# below, and sources.sha256 has their hashes. Debian removes a version some weeks after it has published a newer one. Its
# files are then in Debian's snapshots; put them into WORK. The result is committed.
#
# Needs Debian with dpkg-dev, clang 19 with lld (clang-19 lld-19 llvm-19 libclang-rt-19-dev-wasm32), and Python 3.13
# for this machine, in PYTHON. If WORK is set, the build happens there, and a second one continues it. The first one
# takes six minutes of processor time.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
work=${WORK:-$(mktemp -d)}
[ -n "${WORK-}" ] || trap 'rm -rf "$work"' EXIT
mkdir -p "$work"
cd "$work"
. "$here/toolchain.sh"

fetch python python3.13=3.13.5-2+deb13u5
[ "${1-}" != --source ] || exit 0 # .make/test-python needs no more
python=$(command -v "${PYTHON:-python3.13}")
fetch zlib zlib=1:1.3.dfsg+really1.3.1-1
fetch bzip2 bzip2=1.0.8-6
fetch xz xz-utils=5.8.1-1+deb13u2
if [ ! -d root ]; then
	compgen -G "*.deb" >/dev/null || debian trixie download wasi-libc=0.0~git20241209.574b88d-2 tzdata{,-legacy}=2026f-0+deb13u1
	pinned *.deb
	for package in ./*.deb; do dpkg -x "$package" root; done
fi

# Each branch notes its history in the code, for an optimizer that is not built. That makes messages write to those pages.
history='this_instr\[1\].cache << 1'
! grep -q "$history" python/Python/generated_cases.c.h || sed -i "/$history/d" python/Python/generated_cases.c.h

internal=$work/python/Include/internal
if ! cmp -s "$here/arity.h" "$internal/pycore_emscripten_trampoline.h"; then
	cp "$here/arity.h" "$internal/pycore_emscripten_trampoline.h"
	sed -i '/^#define _PyCFunction.*_TrampolineCall/,+1d' "$internal/pycore_object.h"
fi

# This script compiles the modules that need another library itself, or leaves them out.
mkdir -p build/Modules
[ -f build/Makefile ] || printf '%s\n' '*disabled*' zlib _bz2 _lzma _sqlite3 _curses _ctypes syslog >build/Modules/Setup.local
cd build
[ -f Makefile ] || CONFIG_SITE=$work/python/Tools/wasm/config.site-wasm32-wasi "$work/python/configure" -q -C \
	--host=wasm32-unknown-wasi --build="$(uname -m)-linux-gnu" --with-build-python="$python" --disable-test-modules \
	--with-pymalloc --with-ensurepip=no --disable-ipv6 CC="$CC" CPP="$CC -E" AR=llvm-ar-19 \
	RANLIB=llvm-ranlib-19 CFLAGS="-g0 -ffile-prefix-map=$work=." PKG_CONFIG_LIBDIR=/nonexistent PKG_CONFIG_PATH=
! grep -q 'DVPATH=.*(VPATH)' Makefile || sed -i '/DVPATH=/s/$(VPATH)//' Makefile # it would name this machine's folder
libs=(libpython3.13.a Modules/_decimal/libmpdec/libmpdec.a Modules/expat/libexpat.a Modules/_hacl/libHacl_Hash_SHA2.a)
make -s -j"${JOBS:-$(nproc)}" OPT="-DNDEBUG -fwrapv -O2 -w" "${libs[@]}"

archive zlib -DHAVE_UNISTD_H "$work"/zlib/{adler32,compress,crc32,deflate,inffast,inflate,inftrees,trees,uncompr,zutil}.c
archive bzip2 -Os "$work"/bzip2/{blocksort,bzlib,compress,crctable,decompress,huffman,randtable}.c
lzma=$work/xz/src/liblzma
mapfile -t sources < <(find "$lzma" -name '*.c' | grep -vE '(gen|_small|_mt|/outqueue|/hardware_.*)\.c$')
archive xz -Os -I"$lzma"/{api,check,common,delta,lz,lzma,rangecoder,simple,../common} -DHAVE_{STDBOOL,STDINT,INTTYPES}_H \
	-DHAVE_{EN,DE}CODER{S,_LZMA1,_LZMA2,_DELTA,_X86,_ARM,_ARMTHUMB,_POWERPC,_IA64,_SPARC} -DHAVE_CHECK_{CRC32,CRC64,SHA256} \
	-DHAVE_MF_{HC3,HC4,BT2,BT3,BT4} "${sources[@]}"
archive compression "${headers[@]}" -I"$work"/{zlib,bzip2} -I"$lzma/api" -DHAVE_ZLIB_COPY \
	"$work"/python/Modules/{zlib,_bz2,_lzma}module.c

"$python" "$here/library.py" "$work/python/Lib" "$work/root/usr/share/zoneinfo" sections

# Libraries can use Python's API and most of the C library. The merger takes these exports out again.
wrapped=(__wasi_{clock_time_get,random_get,environ_sizes_get} _Py_HashBytes localtime_r mktime wcsftime _PyMutex_LockTimed
	PyThread_{get_thread_ident,get_thread_ident_ex,acquire_lock,acquire_lock_timed_with_retries}
	open __wasilibc_open_nomode stat lstat access __wasi_fd_{read,pread,seek,tell,filestat_get,fdstat_get,close})
defined() { llvm-nm-19 --defined-only -g "$@" 2>/dev/null | awk 'NF == 3 { print $3 }'; }
{
	defined libpython3.13.a | grep -E '^_?Py' | grep -vE '^(PyInit_|Py_(Bytes|Run|Frozen)?Main)'
	defined "$work/root/usr/lib/wasm32-wasi"/lib{c,wasi-emulated-{signal,getpid,process-clocks}}.a |
		grep -E '^([a-z]|_CLOCK|_[eE]xit|__(wasilibc|assert|errno|cxa|ctype|SIG))' |
		grep -vE '^(pthread_|iconv|crypt|encrypt|setkey|reg(comp|exec)|arc4random)' # unusable, large, or with a state
	printf '__wrap_%s\n' "${wrapped[@]}"
	printf '%s\n' linked_{modules,arities} is_packed_file
} | sort -u | sed 's/^/--export=/' >exports
$CC "${flags[@]}" "${headers[@]}" --embed-dir="$PWD" -mexec-model=reactor \
	-Wl,--strip-all,--compress-relocations,--stack-first,-z,stack-size=2097152,@exports "${wrapped[@]/#/-Wl,--wrap=}" \
	-o core.wasm "$here"/*.c "${libs[@]}" {compression,zlib,bzip2,xz}.a -ldl -lwasi-emulated-{signal,getpid,process-clocks} -lm
cat core.wasm sections | gzip -9n >"$here/runtime.wasm.gz"
{
	cat "$work/python/Doc/license.rst"
	printf '\nHACL*\n-----\n\n'
	sed '/\*\//q' "$work/python/Modules/_hacl/Hacl_Hash_SHA2.c"
	printf '\nbzip2\n-----\n\n'
	cat "$work/bzip2/LICENSE"
	printf '\nwasi-libc\n---------\n\n'
	cat "$work/root/usr/share/doc/wasi-libc/copyright"
} >"$here/LICENSES"
ls -l core.wasm sections "$here"/*.wasm.gz

# TestBuiltFromSources compares the tree with these sums.
cd "$here"
printf '%s\n' *.sh sources.sha256 *.[ch] *.py *.wasm.gz | grep -vx compile.py | LC_ALL=C sort | xargs sha256sum >SHA256SUMS
