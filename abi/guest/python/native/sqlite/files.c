/* SQLite with the host's permissions and locks, which WASI lacks. It uses the locks of POSIX, like SQLite on Linux, so
 * handlers and other programs can share a database in a granted folder. abi/ABI.md describes the call "file". */
#include <stdarg.h>

static int refuse_wal(void);
#define SQLITE_DEFAULT_UNIX_VFS "unix"
#define SQLITE_EXTRA_INIT use_host
#define WAL_REFUSAL \
	"a handler cannot use an SQLite database in WAL mode, which needs shared memory; run PRAGMA journal_mode = DELETE on it"
#include "sqlite3.c"

__attribute__((import_module("guesthand_v1"), import_name("call_start")))
int gh_call_start(const char *, size_t, const char *, size_t, const char *, size_t, long long);

enum { OLDER_HOST = -5, FIRST_ERRNO = -100, TMP_DEVICE = 1 };
enum { UNLOCKED, SHARED, EXCLUSIVE };

static int call(const char *name, const char *target, const char *body, int fd) {
	return gh_call_start(name, strlen(name), target, strlen(target), body, strlen(body), fd);
}

/* Returns the host's result. After an error, that is negative and errno is set. */
static int control(const char *path, int fd, const char *format, ...) {
	char request[64];
	va_list numbers;
	va_start(numbers, format);
	sqlite3_vsnprintf(sizeof request, request, format, numbers);
	va_end(numbers);
	int result = call("file", path, request, fd);
	if (result < 0) errno = result == OLDER_HOST ? ENOSYS : FIRST_ERRNO - result;
	return result;
}

/* SQLite does not use this code, so the recipe gives it the text of the refusal. */
static int refuse_wal(void) {
	call("run_refused", "limit", WAL_REFUSAL, 0);
	return SQLITE_FORMAT;
}

/* Only /tmp is safe without locks, because no other run sees it. */
static int lock_on_older_host(int fd) {
	struct stat status;
	if (fstat(fd, &status) == 0 && status.st_dev == TMP_DEVICE) return 0;
	call("run_refused", "fatal", "SQLite in a granted folder needs file locks, which this host lacks; upgrade the host", 0);
	errno = ENOSYS;
	return -1;
}

static int host_fcntl(int fd, int command, ...) {
	if (command != F_SETLK && command != F_GETLK) return 0; /* the others are about child processes */
	va_list rest;
	va_start(rest, command);
	struct flock *lock = va_arg(rest, struct flock *);
	va_end(rest);
	int kind = lock->l_type == F_UNLCK ? UNLOCKED : lock->l_type == F_RDLCK ? SHARED : EXCLUSIVE;
	int result = control("", fd, "%s %d %lld %lld", command == F_SETLK ? "lock" : "test", kind, lock->l_start, lock->l_len);
	if (result == OLDER_HOST) result = lock_on_older_host(fd);
	if (result < 0) return -1;
	if (command == F_GETLK) lock->l_type = result == UNLOCKED ? F_UNLCK : result == SHARED ? F_RDLCK : F_WRLCK;
	return 0;
}

static int host_open(const char *path, int flags, int mode) {
	control("", 0, "create %d", mode);
	int fd = open(path, flags, mode), error = errno;
	control("", 0, "create -1");
	errno = error;
	return fd;
}

/* A journal gets the permissions of its database. */
static int host_stat(const char *path, struct stat *status) {
	if (stat(path, status) != 0) return -1;
	int mode = control(path, 0, "mode 1");
	if (mode > 0) status->st_mode |= mode;
	return 0;
}

static int host_fchmod(int fd, mode_t mode) { return control("", fd, "chmod %d", mode) < 0 ? -1 : 0; }

int use_host(const char *unused) {
	unixSetSystemCall(0, "fcntl", (sqlite3_syscall_ptr)host_fcntl);
	unixSetSystemCall(0, "open", (sqlite3_syscall_ptr)host_open);
	unixSetSystemCall(0, "stat", (sqlite3_syscall_ptr)host_stat);
	return unixSetSystemCall(0, "fchmod", (sqlite3_syscall_ptr)host_fchmod);
}
