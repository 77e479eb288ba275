/* The host's /tmp, for node:fs. Paths are absolute. */

enum {
	FILE_OPEN, FILE_CLOSE, FILE_READ, FILE_WRITE, FILE_STAT, FILE_FSTAT, FILE_TRUNCATE, FILE_MKDIR, FILE_RMDIR,
	FILE_UNLINK, FILE_RENAME, FILE_READDIR, FILE_TIMES
};

#define TMP 3 /* the descriptor that the host has opened for /tmp */

static __wasi_errno_t file_call(int which, const bytes *a, const bytes *b, const int64_t *n, __wasi_size_t *out) {
	const char *path = a->text ? a->text : "";
	__wasi_fd_t fd = (__wasi_fd_t)n[0];
	__wasi_iovec_t to = {(uint8_t *)b->at, b->text ? 0 : b->len};
	__wasi_ciovec_t from = {b->at, b->len};
	__wasi_filestat_t *stat = to.buf_len < sizeof *stat ? NULL : (__wasi_filestat_t *)to.buf;
	switch (which) {
	case FILE_OPEN: return __wasi_path_open(TMP, 0, path, n[0], n[1], 0, n[2], (__wasi_fd_t *)out);
	case FILE_CLOSE: return __wasi_fd_close(fd);
	case FILE_READ: return n[1] < 0 ? __wasi_fd_read(fd, &to, 1, out) : __wasi_fd_pread(fd, &to, 1, n[1], out);
	case FILE_WRITE: return n[1] < 0 ? __wasi_fd_write(fd, &from, 1, out) : __wasi_fd_pwrite(fd, &from, 1, n[1], out);
	case FILE_STAT: return stat ? __wasi_path_filestat_get(TMP, 0, path, stat) : __WASI_ERRNO_INVAL;
	case FILE_FSTAT: return stat ? __wasi_fd_filestat_get(fd, stat) : __WASI_ERRNO_INVAL;
	case FILE_TRUNCATE: return __wasi_fd_filestat_set_size(fd, n[1]);
	case FILE_MKDIR: return __wasi_path_create_directory(TMP, path);
	case FILE_RMDIR: return __wasi_path_remove_directory(TMP, path);
	case FILE_UNLINK: return __wasi_path_unlink_file(TMP, path);
	case FILE_RENAME: return __wasi_path_rename(TMP, path, TMP, b->text ? b->text : "");
	case FILE_READDIR: return __wasi_fd_readdir(fd, to.buf, to.buf_len, n[1], out);
	case FILE_TIMES: /* in microseconds, which a number holds exactly */
		return __wasi_fd_filestat_set_times(fd, n[1] * 1000, n[2] * 1000, __WASI_FSTFLAGS_ATIM | __WASI_FSTFLAGS_MTIM);
	}
	return __WASI_ERRNO_INVAL;
}

/* file(which, path, bytes, number, number, number) returns a count or a descriptor, or WASI's errno, negated. */
static JSValue js_file(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	int32_t which;
	int64_t n[3];
	if (JS_ToInt32(ctx, &which, argv[0])) return JS_EXCEPTION;
	for (int i = 0; i < 3; i++)
		if (JS_ToInt64(ctx, &n[i], argv[3 + i])) return JS_EXCEPTION;
	bytes a = {0}, b = {0};
	JSValue v = JS_EXCEPTION;
	if (take(&a, argv[1]) && take(&b, argv[2])) {
		__wasi_size_t out = 0;
		__wasi_errno_t e = file_call(which, &a, &b, n, &out);
		v = JS_NewInt64(ctx, e ? -(int64_t)e : (int64_t)out);
	}
	drop(&a);
	drop(&b);
	return v;
}
