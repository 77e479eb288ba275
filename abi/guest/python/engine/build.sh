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
export SOURCE_DATE_EPOCH=1749600000 # the date that sys.version shows

# Debian 13's archive is where this machine's packages come from, whatever release it runs.
mkdir -p "$work"/apt/{parts,lists/partial,cache/archives/partial}
cd "$work"
sed -E 's/^Types:.*/Types: deb deb-src/; s/^Suites: [a-z]+-security.*/Suites: trixie-security/; t; s/^Suites:.*/Suites: trixie/' \
	/etc/apt/sources.list.d/debian.sources >apt/parts/debian.sources
apt=(apt-get -qq -o Dir::Etc::sourcelist=/dev/null -o Dir::Etc::sourceparts="$work/apt/parts"
	-o Dir::State::lists="$work/apt/lists" -o Dir::Cache="$work/apt/cache" -o APT::Sandbox::User=)
[ -d python ] || "${apt[@]}" update

# pinned FILE... fails unless each file has its hash from sources.sha256.
pinned() {
	local file sum
	for file; do
		sum=$(sha256sum "$file")
		grep -qxF "$sum" "$here/sources.sha256" || { echo "build.sh: sources.sha256 lacks: $sum" >&2 && return 1; }
	done
}

# fetch FOLDER PACKAGE=VERSION unpacks a source package, with Debian's patches.
fetch() (
	cd "$work"
	[ ! -d "$1" ] || return 0
	compgen -G "${2%=*}_*.dsc" >/dev/null || "${apt[@]}" source --download-only "$2"
	pinned "${2%=*}"_*
	dpkg-source -q -x "${2%=*}"_*.dsc "$1"
)
fetch python python3.13=3.13.5-2+deb13u5
[ "${1-}" != --source ] || exit 0 # .make/test-python needs no more
python=$(command -v "${PYTHON:-python3.13}")
fetch zlib zlib=1:1.3.dfsg+really1.3.1-1
fetch bzip2 bzip2=1.0.8-6
fetch xz xz-utils=5.8.1-1+deb13u2
if [ ! -d root ]; then
	compgen -G "*.deb" >/dev/null || "${apt[@]}" download wasi-libc=0.0~git20241209.574b88d-2 tzdata{,-legacy}=2026f-0+deb13u1
	pinned *.deb
	for package in ./*.deb; do dpkg -x "$package" root; done
fi

# No -mbulk-memory: the host meters each such instruction, and the C library uses them for all but short copies.
CC="clang-19 --target=wasm32-wasi --sysroot=$work/root/usr -mnontrapping-fptoint"
flags=(-O2 -g0 -w -DNDEBUG "-ffile-prefix-map=$work=." "-ffile-prefix-map=$here=."
	-D_WASI_EMULATED_{SIGNAL,GETPID,PROCESS_CLOCKS})
headers=(-I"$work"/{build,python/Include,python/Include/internal,python/Include/internal/mimalloc})

# archive NAME ARGUMENT... compiles C files into NAME.a in the current folder, unless that is there.
archive() {
	[ ! -f "$1.a" ] || return 0
	mkdir -p "$1.objects"
	(cd "$1.objects" && $CC "${flags[@]}" -c "${@:2}" && llvm-ar-19 rcs "../$1.a" ./*.o)
}

# link OUTPUT "MODULE..." ARCHIVE... links an interpreter with these modules in C, besides those of every interpreter.
link() {
	local module modules="zlib _bz2 _lzma $2"
	{
		echo '#include <Python.h>'
		for module in $modules; do echo "PyObject *PyInit_${module##*.}(void);"; done
		echo 'struct _inittab linked_modules[] = {'
		for module in $modules; do echo "{\"$module\", PyInit_${module##*.}},"; done
		echo '{0}};'
	} >linked.c
	$CC "${flags[@]}" "${headers[@]}" --embed-dir="$PWD" -mexec-model=reactor \
		-Wl,--strip-all,--compress-relocations,--stack-first,-z,stack-size=2097152 \
		-Wl,--wrap={__wasi_clock_time_get,__wasi_random_get,localtime_r,mktime,wcsftime,_PyMutex_LockTimed} \
		-Wl,--wrap=PyThread_{get_thread_ident,get_thread_ident_ex,acquire_lock,acquire_lock_timed_with_retries} \
		-o "$1" "$here"/*.c linked.c "${@:3}" "${libs[@]}" compression.a zlib.a bzip2.a xz.a \
		-ldl -lwasi-emulated-{signal,getpid,process-clocks} -lm
}

# This script compiles the modules that need another library itself, or leaves them out.
mkdir -p build/Modules
[ -f build/Makefile ] || printf '%s\n' '*disabled*' zlib _bz2 _lzma _sqlite3 _curses _ctypes syslog >build/Modules/Setup.local
cd build
[ -f Makefile ] || CONFIG_SITE=$work/python/Tools/wasm/config.site-wasm32-wasi "$work/python/configure" -q -C \
	--host=wasm32-unknown-wasi --build="$(uname -m)-linux-gnu" --with-build-python="$python" --disable-test-modules \
	--with-pymalloc --with-ensurepip=no --disable-ipv6 CC="$CC" CPP="$CC -E" AR=llvm-ar-19 \
	RANLIB=llvm-ranlib-19 CFLAGS="-g0 -ffile-prefix-map=$work=." PKG_CONFIG_LIBDIR=/nonexistent PKG_CONFIG_PATH=
libs=(libpython3.13.a Modules/_decimal/libmpdec/libmpdec.a Modules/expat/libexpat.a Modules/_hacl/libHacl_Hash_SHA2.a)
make -s -j"$(nproc)" OPT="-DNDEBUG -fwrapv -O2 -w" "${libs[@]}"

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
link core.wasm ""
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
. "$here/extended/build.sh"
ls -l core.wasm extended.wasm sections "$here"/*.wasm.gz

# TestBuiltFromSources compares the tree with these sums.
cd "$here"
printf '%s\n' build.sh sources.sha256 *.[ch] *.py extended/* *.wasm.gz | grep -vx compile.py | LC_ALL=C sort | xargs sha256sum >SHA256SUMS
