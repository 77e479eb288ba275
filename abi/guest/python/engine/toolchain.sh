# shellcheck shell=bash disable=SC2034,SC2154
# What the recipes of the interpreter and of its libraries share. $here is the recipe's folder, with its sources.sha256,
# and $work is where the build happens.
export SOURCE_DATE_EPOCH=1749600000 # the date that sys.version shows
export LC_ALL=C.UTF-8

# No -mbulk-memory: the host meters each such instruction, and the C library uses them for all but short copies.
CC="clang-19 --target=wasm32-wasi --sysroot=$work/root/usr -mnontrapping-fptoint"
flags=(-O2 -g0 -w -DNDEBUG "-ffile-prefix-map=$work=." "-ffile-prefix-map=$here=."
	-D_WASI_EMULATED_{SIGNAL,GETPID,PROCESS_CLOCKS})
headers=(-I"$work"/{build,python/Include,python/Include/internal,python/Include/internal/mimalloc})

# debian SUITE ARGUMENT... runs apt-get for a release of Debian. Its archive is where this machine's packages come from.
debian() {
	local at=$work/apt-$1
	local apt=(apt-get -qq -o Dir::Etc::sourcelist=/dev/null -o Dir::Etc::sourceparts="$at/parts"
		-o Dir::State::lists="$at/lists" -o Dir::Cache="$at/cache" -o APT::Sandbox::User=)
	if [ ! -f "$at/updated" ]; then
		mkdir -p "$at"/{parts,lists/partial,cache/archives/partial}
		sed -E "s/^Types:.*/Types: deb deb-src/; s/^Suites: [a-z]+-security.*/Suites: $1-security/; t; s/^Suites:.*/Suites: $1/" \
			/etc/apt/sources.list.d/debian.sources >"$at/parts/debian.sources"
		[ "$1" = trixie ] || sed -i '/^$/q' "$at/parts/debian.sources" # testing has no security archive
		"${apt[@]}" update
		touch "$at/updated"
	fi
	"${apt[@]}" "${@:2}"
}

# pinned FILE... fails unless each file has its hash from sources.sha256. With PIN=1 it adds the files that are new.
pinned() {
	local file sum
	for file; do
		sum=$(sha256sum "$file")
		[ -z "${PIN-}" ] || grep -qsF "  $file" "$here/sources.sha256" || echo "$sum" >>"$here/sources.sha256"
		grep -qxF "$sum" "$here/sources.sha256" || { echo "$here/sources.sha256 lacks: $sum" >&2 && return 1; }
	done
}

# fetch FOLDER PACKAGE=VERSION [SUITE] unpacks a source package of Debian 13, with Debian's patches.
fetch() (
	cd "$work"
	[ ! -d "$1" ] || return 0
	compgen -G "${2%=*}_*.dsc" >/dev/null || debian "${3:-trixie}" source --download-only "$2"
	pinned "${2%=*}"_*
	dpkg-source -q -x "${2%=*}"_*.dsc "$1"
)

# archive NAME ARGUMENT... compiles C files into NAME.a in the current folder, unless these arguments have done so before.
archive() {
	[ "$(cat "$1.arguments" 2>/dev/null)" != "${flags[*]} $*" ] || return 0
	rm -rf "$1".{a,objects,arguments}
	mkdir "$1.objects"
	(cd "$1.objects" && $CC "${flags[@]}" -c "${@:2}" && llvm-ar-19 rcs "../$1.a" ./*.o)
	echo "${flags[*]} $*" >"$1.arguments"
}
