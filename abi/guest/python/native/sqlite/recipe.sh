# shellcheck shell=bash disable=SC2034,SC2154
fetch sqlite3 sqlite3=3.46.1-7+deb13u2
[ -f sqlite3.c ] || make -s -f "$work/sqlite3/Makefile.linux-gcc" TOP="$work/sqlite3" sqlite3.c

# A file of the module cannot change, and the host cannot lock it. A database in WAL mode gets an error that says why.
change sqlite3.c 's/noLock = eType!=SQLITE_OPEN_MAIN_DB/int is_packed_file(int); & || is_packed_file(fd)/
	s/if\( page1\[19\]>1 \)\{/& rc = refuse_wal();/; s|(/\* SQLITE_FORMAT +\*/) 0,|\1 WAL_REFUSAL,|'
archive sqlite -Os -DSQLITE_{THREADSAFE=0,TEMP_STORE=3,OMIT_LOAD_EXTENSION,ENABLE_MATH_FUNCTIONS} -I"$PWD" "$here/files.c"
archive module -Os "${headers[@]}" -I"$PWD" -DPY_SQLITE_HAVE_SERIALIZE "$work"/python/Modules/_sqlite/*.c
link _sqlite3 module.a sqlite.a

source=$PWD
printf '%s\n' 'Name: sqlite' 'Version: 3.46.1' >PKG-INFO
pack "" "$work/sqlite3/LICENSE.md"
