/* Shows the module's data files to code in C, as stdlib/_files.py does to Python. Linked with --wrap.
 *
 * An open file is a copy in memory, so it can stay open in an image. Its descriptor is above those of the host. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <wasi/api.h>

__attribute__((import_module("guesthand_v1"), import_name("attribute_read")))
int32_t gh_attribute_read(const void *, size_t, void *, size_t);

enum { MAX_OPEN = 64, FIRST = INT_MAX - MAX_OPEN };
enum { TIME = 315619200 }; /* as in _files.py */

#define PREFIX "section.file."

struct section {
	char name[sizeof PREFIX + PATH_MAX];
	size_t size;
	uint32_t inode;
};

static struct file {
	char *data; /* NULL: not open */
	size_t size;
	uint32_t inode;
	uint64_t at;
} files[MAX_OPEN];

/* Looks up a path, after it has made it absolute and taken out "." and "..". */
static bool find(const char *path, struct section *s) {
	char whole[PATH_MAX] = "", *root = stpcpy(s->name, PREFIX), *end = root, *rest;
	if (*path != '/' && !getcwd(whole, sizeof whole)) return false;
	if (strlen(whole) + strlen(path) + 2 > sizeof whole) return false;
	strcat(strcat(whole, "/"), path);
	for (char *part = strtok_r(whole, "/", &rest); part; part = strtok_r(NULL, "/", &rest)) {
		if (strcmp(part, "..") == 0) {
			if (end > root) *(end = strrchr(root, '/')) = 0;
		} else if (strcmp(part, ".") != 0) {
			end = stpcpy(stpcpy(end, "/"), part);
		}
	}
	if (strncmp(root, "/tmp/", 5) == 0) return false; /* the host serves it */
	int32_t size = gh_attribute_read(s->name, end - s->name, whole, 0);
	s->size = size;
	s->inode = 2166136261; /* FNV: SQLite tells files apart by this number */
	for (char *p = root; p < end; p++) s->inode = (s->inode ^ *p) * 16777619;
	return size >= 0;
}

static int fail(int error) {
	errno = error;
	return -1;
}

static struct file *opened(int fd) { return fd >= FIRST && fd < INT_MAX && files[fd - FIRST].data ? &files[fd - FIRST] : NULL; }

int is_packed_file(int fd) { return opened(fd) != NULL; }

#define WRAP(type, name, ...)        \
	type __real_##name(__VA_ARGS__); \
	type __wrap_##name(__VA_ARGS__)

/* ---- By path */

WRAP(int, __wasilibc_open_nomode, const char *path, int flags) {
	struct section s;
	if (!find(path, &s)) return __real___wasilibc_open_nomode(path, flags);
	if (flags & (O_WRONLY | O_TRUNC | O_EXCL)) return fail(EROFS);
	if (flags & O_DIRECTORY) return fail(ENOTDIR);
	for (int i = 0; i < MAX_OPEN; i++) {
		if (files[i].data) continue;
		files[i] = (struct file){malloc(s.size + 1), s.size, s.inode};
		if (!files[i].data) return fail(ENOMEM);
		gh_attribute_read(s.name, strlen(s.name), files[i].data, s.size);
		return FIRST + i;
	}
	return fail(EMFILE);
}

int __wrap_open(const char *path, int flags, ...) { return __wrap___wasilibc_open_nomode(path, flags); }

static bool describe(const char *path, struct stat *status) {
	struct section s;
	if (!find(path, &s)) return false;
	*status = (struct stat){.st_ino = s.inode, .st_mode = S_IFREG | 0444, .st_nlink = 1, .st_size = s.size, .st_mtim = {TIME}};
	return true;
}

WRAP(int, stat, const char *path, struct stat *status) { return describe(path, status) ? 0 : __real_stat(path, status); }
WRAP(int, lstat, const char *path, struct stat *status) { return describe(path, status) ? 0 : __real_lstat(path, status); }

WRAP(int, access, const char *path, int mode) {
	struct section s;
	if (!find(path, &s)) return __real_access(path, mode);
	return mode & W_OK ? fail(EROFS) : 0;
}

/* ---- By descriptor */

WRAP(__wasi_errno_t, __wasi_fd_pread, int fd, const __wasi_iovec_t *parts, size_t count, uint64_t at, size_t *done) {
	struct file *f = opened(fd);
	if (!f) return __real___wasi_fd_pread(fd, parts, count, at, done);
	*done = 0;
	for (size_t i = 0; i < count && at < f->size; i++) {
		size_t n = parts[i].buf_len < f->size - at ? parts[i].buf_len : f->size - at;
		memcpy(parts[i].buf, f->data + at, n);
		at += n;
		*done += n;
	}
	return 0;
}

WRAP(__wasi_errno_t, __wasi_fd_read, int fd, const __wasi_iovec_t *parts, size_t count, size_t *done) {
	struct file *f = opened(fd);
	if (!f) return __real___wasi_fd_read(fd, parts, count, done);
	__wrap___wasi_fd_pread(fd, parts, count, f->at, done);
	f->at += *done;
	return 0;
}

WRAP(__wasi_errno_t, __wasi_fd_seek, int fd, int64_t offset, __wasi_whence_t whence, uint64_t *at) {
	struct file *f = opened(fd);
	if (!f) return __real___wasi_fd_seek(fd, offset, whence, at);
	int64_t place = (whence == SEEK_SET ? 0 : whence == SEEK_CUR ? f->at : f->size) + offset;
	if (place < 0 || whence > SEEK_END) return EINVAL;
	*at = f->at = place;
	return 0;
}

WRAP(__wasi_errno_t, __wasi_fd_tell, int fd, uint64_t *at) {
	return opened(fd) ? __wrap___wasi_fd_seek(fd, 0, SEEK_CUR, at) : __real___wasi_fd_tell(fd, at);
}

WRAP(__wasi_errno_t, __wasi_fd_filestat_get, int fd, __wasi_filestat_t *status) {
	struct file *f = opened(fd);
	if (!f) return __real___wasi_fd_filestat_get(fd, status);
	*status = (__wasi_filestat_t){
		.ino = f->inode, .filetype = __WASI_FILETYPE_REGULAR_FILE, .nlink = 1, .size = f->size, .mtim = TIME * 1000000000ull};
	return 0;
}

WRAP(__wasi_errno_t, __wasi_fd_fdstat_get, int fd, __wasi_fdstat_t *status) {
	if (!opened(fd)) return __real___wasi_fd_fdstat_get(fd, status);
	*status = (__wasi_fdstat_t){
		.fs_filetype = __WASI_FILETYPE_REGULAR_FILE, .fs_rights_base = __WASI_RIGHTS_FD_READ | __WASI_RIGHTS_FD_SEEK};
	return 0;
}

WRAP(__wasi_errno_t, __wasi_fd_close, int fd) {
	struct file *f = opened(fd);
	if (!f) return __real___wasi_fd_close(fd);
	free(f->data);
	f->data = NULL;
	return 0;
}
