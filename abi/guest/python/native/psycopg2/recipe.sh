# shellcheck shell=bash disable=SC2034,SC2154
# Of libpq this takes only the headers. The C files here have its functions.
if [ ! -d pq ]; then
	compgen -G "*.deb" >/dev/null || debian trixie download libpq-dev:amd64=17.12-0+deb13u1
	pinned *.deb
	dpkg -x ./*.deb deb
	mkdir pq
	cp -r deb/usr/include/postgresql/{libpq,libpq-fe.h,postgres_ext.h,pg_config_ext.h} pq
fi
echo '#define PG_VERSION_NUM 170000' >pq/pg_config.h
echo '#define PG_INT64_TYPE long long' >pq/pg_config_ext.h
echo 'int no_mutex(pthread_mutex_t *), no_mutex_init(pthread_mutex_t *, const pthread_mutexattr_t *);' >pq/pthread.h

sdist psycopg2 2.9.13
mapfile -t sources < <(printf '%s\n' "$source"/psycopg/*.c | grep -v /typecast_) # typecast.c includes those
archive psycopg2 "${headers[@]}" -I"$source" -I"$PWD/pq" -DPSYCOPG_VERSION="$version (dt dec pq3 ext)" \
	-DPyEval_SaveThread=keep_lock -DPyEval_RestoreThread=have_lock -Dpthread_mutex_{lock,unlock,destroy}=no_mutex \
	-Dpthread_mutex_init=no_mutex_init "${sources[@]}"
glue -I"$PWD/pq"
link psycopg2._psycopg psycopg2.a glue.a
pack "$source/lib" "$source"/{LICENSE,doc/COPYING.LESSER} /usr/share/common-licenses/GPL-3
