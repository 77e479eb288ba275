/* The Python runtime for handlers: CPython as a native module. The standard library, the SDK, the
 * script and its packages are custom sections of the module, and importer.py imports them.
 *
 * A fresh instance is a copy of one that has started. So what the interpreter reads of the clock and of random
 * numbers while it starts comes from attributes that are made to be shared. What the script draws is real. */
#define PY_SSIZE_T_CLEAN
#include "runtime.h"

#include <poll.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <wasi/api.h>
#include <wasi/libc-environ.h>

#define IMPORT(name) __attribute__((import_module("guesthand_v1"), import_name(#name))) extern
IMPORT(payload_size) int32_t gh_payload_size(void);
IMPORT(payload_read) int32_t gh_payload_read(void *, size_t, size_t);
IMPORT(attribute_read) int32_t gh_attribute_read(const void *, size_t, void *, size_t);
IMPORT(result_write) int32_t gh_result_write(const void *, size_t);
IMPORT(error_write) int32_t gh_error_write(const void *, size_t);
IMPORT(log_write) void gh_log_write(int32_t, const void *, size_t);
IMPORT(remaining) int64_t gh_remaining(void);
IMPORT(state_read) int32_t gh_state_read(void *, size_t);
IMPORT(state_write) int32_t gh_state_write(const void *, size_t);
IMPORT(http_start) int32_t gh_http_start(const void *, size_t, const void *, size_t);
IMPORT(http_wait) int32_t gh_http_wait(int32_t);
IMPORT(http_header_read) int32_t gh_http_header_read(const void *, size_t, void *, size_t);
IMPORT(http_body_size) int32_t gh_http_body_size(void);
IMPORT(http_body_read) int32_t gh_http_body_read(void *, size_t, size_t);
IMPORT(kv_get) int32_t gh_kv_get(const void *, size_t, void *, size_t);
IMPORT(kv_put) int32_t gh_kv_put(const void *, size_t, const void *, size_t, int64_t);
IMPORT(kv_create) int32_t gh_kv_create(const void *, size_t, const void *, size_t, int64_t);
IMPORT(kv_delete) int32_t gh_kv_delete(const void *, size_t);
IMPORT(message_send) int32_t gh_message_send(const void *, size_t, const void *, size_t);
IMPORT(call_start) int32_t gh_call_start(const void *, size_t, const void *, size_t, const void *, size_t, int64_t);
IMPORT(call_wait) int32_t gh_call_wait(int32_t, void *, size_t);

/* ---- Clock, random numbers and environment, linked with --wrap */

/* While CPython and the C library initialize themselves, they learn nothing from the host, so that handlers can share the
 * result. No code of a handler runs then. */
static bool booting = true;
static bool started;
static bool shared = true; /* random numbers may be the same in every instance */

/* Copies an attribute that is there while an instance starts, and returns how much. */
static size_t start_attribute(const char *name, char *dst, size_t len) {
	int32_t n = gh_attribute_read(name, strlen(name), dst, len);
	return n < 0 ? 0 : (size_t)n < len ? (size_t)n : len;
}

__wasi_errno_t __real___wasi_clock_time_get(__wasi_clockid_t, __wasi_timestamp_t, __wasi_timestamp_t *);
__wasi_errno_t __wrap___wasi_clock_time_get(__wasi_clockid_t id, __wasi_timestamp_t precision, __wasi_timestamp_t *t) {
	if (started) return __real___wasi_clock_time_get(id, precision, t);
	char ms[24] = {0};
	*t = 1;
	if (!booting && id == __WASI_CLOCKID_REALTIME && start_attribute("start.time", ms, sizeof ms - 1))
		*t = strtoull(ms, NULL, 10) * 1000000;
	return 0;
}

__wasi_errno_t __real___wasi_random_get(uint8_t *, __wasi_size_t);
__wasi_errno_t __wrap___wasi_random_get(uint8_t *p, __wasi_size_t len) {
	if (started || !shared) return __real___wasi_random_get(p, len);
	char seed[64] = "guesthand";
	size_t n = booting ? 0 : start_attribute("start.seed", seed, sizeof seed);
	for (size_t i = 0; i < len; i++) p[i] = (uint8_t)seed[i % (n ? n : sizeof seed)];
	return 0;
}

__wasi_errno_t __real___wasi_environ_sizes_get(__wasi_size_t *, __wasi_size_t *);
__wasi_errno_t __wrap___wasi_environ_sizes_get(__wasi_size_t *count, __wasi_size_t *size) {
	if (!booting) return __real___wasi_environ_sizes_get(count, size);
	*count = *size = 0;
	return 0;
}

/* ---- The module _guesthand. Its functions return what the host's functions return. */

typedef int32_t read_named(const void *, size_t, void *, size_t);
typedef int32_t read_offset(void *, size_t, size_t);

/* Returns a value of unknown size as bytes, or the host's negative answer as a number. */
static PyObject *read_sized(const void *name, size_t len, read_named *read) {
	Py_ssize_t size = 256;
	for (;;) {
		PyObject *b = PyBytes_FromStringAndSize(NULL, size);
		if (!b) return NULL;
		int32_t n = read(name, len, PyBytes_AS_STRING(b), (size_t)size);
		if (n >= 0 && n <= size) {
			_PyBytes_Resize(&b, n);
			return b;
		}
		Py_DECREF(b);
		if (n < 0) return PyLong_FromLong(n);
		size = n;
	}
}

static PyObject *read_all(int32_t size, read_offset *read) {
	PyObject *b = PyBytes_FromStringAndSize(NULL, size);
	if (!b) return NULL;
	int32_t n = 0;
	while (n < size) {
		int32_t k = read(PyBytes_AS_STRING(b) + n, (size_t)(size - n), (size_t)n);
		if (k <= 0) break;
		n += k;
	}
	if (n < size) _PyBytes_Resize(&b, n);
	return b;
}

static PyObject *read_by_name(PyObject *arg, read_named *read) {
	Py_buffer name;
	if (!PyArg_Parse(arg, "s*", &name)) return NULL;
	PyObject *v = read_sized(name.buf, (size_t)name.len, read);
	PyBuffer_Release(&name);
	return v;
}

static PyObject *write_one(PyObject *arg, int32_t (*call)(const void *, size_t)) {
	Py_buffer b;
	if (!PyArg_Parse(arg, "s*", &b)) return NULL;
	int32_t n = call(b.buf, (size_t)b.len);
	PyBuffer_Release(&b);
	return PyLong_FromLong(n);
}

static PyObject *write_two(PyObject *args, int32_t (*call)(const void *, size_t, const void *, size_t)) {
	Py_buffer a, b;
	if (!PyArg_ParseTuple(args, "s*s*", &a, &b)) return NULL;
	int32_t n = call(a.buf, (size_t)a.len, b.buf, (size_t)b.len);
	PyBuffer_Release(&a);
	PyBuffer_Release(&b);
	return PyLong_FromLong(n);
}

static PyObject *store(PyObject *args, int32_t (*call)(const void *, size_t, const void *, size_t, int64_t)) {
	Py_buffer key, value;
	long long ttl;
	if (!PyArg_ParseTuple(args, "s*s*L", &key, &value, &ttl)) return NULL;
	int32_t n = call(key.buf, (size_t)key.len, value.buf, (size_t)value.len, ttl);
	PyBuffer_Release(&key);
	PyBuffer_Release(&value);
	return PyLong_FromLong(n);
}

static int32_t state(const void *name, size_t len, void *dst, size_t size) { return gh_state_read(dst, size); }

#define FUNCTION(name, body) static PyObject *name(PyObject *self, PyObject *arg) { return body; }
FUNCTION(payload, read_all(gh_payload_size(), gh_payload_read))
FUNCTION(attribute, read_by_name(arg, gh_attribute_read))
FUNCTION(result_write, write_one(arg, gh_result_write))
FUNCTION(error_write, write_one(arg, gh_error_write))
FUNCTION(remaining, PyLong_FromLongLong(gh_remaining()))
FUNCTION(state_read, read_sized(NULL, 0, state))
FUNCTION(state_write, write_one(arg, gh_state_write))
FUNCTION(http_start, write_two(arg, gh_http_start))
FUNCTION(http_header, read_by_name(arg, gh_http_header_read))
FUNCTION(http_body, read_all(gh_http_body_size(), gh_http_body_read))
FUNCTION(kv_get, read_by_name(arg, gh_kv_get))
FUNCTION(kv_put, store(arg, gh_kv_put))
FUNCTION(kv_create, store(arg, gh_kv_create))
FUNCTION(kv_delete, write_one(arg, gh_kv_delete))
FUNCTION(message_send, write_two(arg, gh_message_send))

static PyObject *http_wait(PyObject *self, PyObject *arg) {
	long id = PyLong_AsLong(arg);
	return id == -1 && PyErr_Occurred() ? NULL : PyLong_FromLong(gh_http_wait((int32_t)id));
}

/* call_start(name, target, body, ms) and call_wait(id) reach every capability of the host. */
static PyObject *call_start(PyObject *self, PyObject *args) {
	Py_buffer name, target, body;
	long long ms;
	if (!PyArg_ParseTuple(args, "s*s*s*L", &name, &target, &body, &ms)) return NULL;
	int32_t id = gh_call_start(name.buf, (size_t)name.len, target.buf, (size_t)target.len, body.buf, (size_t)body.len, ms);
	PyBuffer_Release(&name);
	PyBuffer_Release(&target);
	PyBuffer_Release(&body);
	return PyLong_FromLong(id);
}

static int32_t read_answer(const void *id, size_t len, void *dst, size_t size) {
	return gh_call_wait(*(const int32_t *)id, dst, size);
}

static PyObject *call_wait(PyObject *self, PyObject *arg) {
	int32_t id = PyLong_AsInt(arg);
	return id == -1 && PyErr_Occurred() ? NULL : read_sized(&id, sizeof id, read_answer);
}

static PyObject *log_write(PyObject *self, PyObject *args) {
	Py_buffer text;
	int level;
	if (!PyArg_ParseTuple(args, "is*", &level, &text)) return NULL;
	gh_log_write(level, text.buf, (size_t)text.len);
	PyBuffer_Release(&text);
	Py_RETURN_NONE;
}

/* wait(ms, ids) waits until a request has its response, and returns the ids of all that have one. After ms it returns
 * an empty list. If ms is negative, there is no limit. */
static PyObject *wait_for(PyObject *self, PyObject *args) {
	int ms;
	PyObject *ids;
	if (!PyArg_ParseTuple(args, "iO!", &ms, &PyList_Type, &ids)) return NULL;
	struct pollfd requests[256];
	nfds_t n = 0;
	for (; n < Py_ARRAY_LENGTH(requests) && n < (nfds_t)PyList_GET_SIZE(ids); n++)
		requests[n] = (struct pollfd){.fd = (int)PyLong_AsLong(PyList_GET_ITEM(ids, n)), .events = POLLRDNORM};
	PyObject *ready = PyErr_Occurred() ? NULL : PyList_New(0);
	if (!ready || poll(requests, n, ms) <= 0) return ready;
	for (nfds_t i = 0; i < n; i++)
		if (requests[i].revents) PyList_Append(ready, PyList_GET_ITEM(ids, i));
	return ready;
}

/* share(flag) says whether random numbers may be the same in every instance, until the instance has started. It
 * returns the former flag. */
static PyObject *share(PyObject *self, PyObject *flag) {
	bool before = shared;
	shared = PyObject_IsTrue(flag) == 1;
	return PyBool_FromLong(before);
}

static PyMethodDef functions[] = {
	{"payload", payload, METH_NOARGS}, {"attribute", attribute, METH_O}, {"result_write", result_write, METH_O},
	{"error_write", error_write, METH_O}, {"log", log_write, METH_VARARGS}, {"remaining", remaining, METH_NOARGS},
	{"state_read", state_read, METH_NOARGS}, {"state_write", state_write, METH_O}, {"http_start", http_start, METH_VARARGS},
	{"http_wait", http_wait, METH_O}, {"http_header", http_header, METH_O}, {"http_body", http_body, METH_NOARGS},
	{"kv_get", kv_get, METH_O}, {"kv_put", kv_put, METH_VARARGS}, {"kv_create", kv_create, METH_VARARGS},
	{"kv_delete", kv_delete, METH_O}, {"message_send", message_send, METH_VARARGS}, {"wait", wait_for, METH_VARARGS},
	{"call_start", call_start, METH_VARARGS}, {"call_wait", call_wait, METH_O}, {"share", share, METH_O},
	{"run_thread", run_thread, METH_VARARGS}, {"leave_thread", leave_thread, METH_NOARGS},
	{"reenter_thread", reenter_thread, METH_NOARGS}, {"set_zone", set_zone, METH_O},
	{"make_immortal", make_immortal, METH_VARARGS}, {"fill_gaps", fill_gaps, METH_O}, {NULL}};
static struct PyModuleDef module = {PyModuleDef_HEAD_INIT, "_guesthand", NULL, -1, functions};
static PyObject *init_module(void) { return PyModule_Create(&module); }

/* ---- Start */

static const unsigned char encodings[] = {
#embed "frozen/encodings"
};
static const unsigned char aliases[] = {
#embed "frozen/encodings.aliases"
};
static const unsigned char utf_8[] = {
#embed "frozen/encodings.utf_8"
};
static const unsigned char importer[] = {
#embed "frozen/_importer"
};
static const struct _frozen frozen[] = {
	{"encodings", encodings, sizeof encodings, 1},
	{"encodings.aliases", aliases, sizeof aliases, 0},
	{"encodings.utf_8", utf_8, sizeof utf_8, 0},
	{"_importer", importer, sizeof importer, 0},
	{0}};

static PyObject *run; /* the function run of the module _main */

/* Ends the instance. The host shows the last lines of standard error. */
static _Noreturn void die(const char *text) {
	if (text) {
		write(2, text, strlen(text));
		write(2, "\n", 1);
	} else {
		PyErr_Print();
	}
	__builtin_trap();
}

static void check(PyStatus s) {
	if (PyStatus_Exception(s)) die(s.err_msg ? s.err_msg : "the interpreter cannot start");
}

PyObject *PyInit_zlib(void), *PyInit__bz2(void), *PyInit__lzma(void);
static struct _inittab own_modules[] = {
	{"_guesthand", init_module}, {"zlib", PyInit_zlib}, {"_bz2", PyInit__bz2}, {"_lzma", PyInit__lzma}, {0}};
extern struct _inittab *linked_modules;

static void start_interpreter(void) {
	PyImport_FrozenModules = frozen;
	PyImport_ExtendInittab(own_modules);
	if (linked_modules) PyImport_ExtendInittab(linked_modules);
	PyPreConfig pre;
	PyPreConfig_InitIsolatedConfig(&pre);
	pre.utf8_mode = 1;
	check(Py_PreInitialize(&pre));
	PyConfig c;
	PyConfig_InitIsolatedConfig(&c);
	c.use_hash_seed = 1; /* draw_hash_secret replaces it */
	c.hash_seed = 1;
	c.site_import = 0;
	c.pathconfig_warnings = 0;
	c.install_signal_handlers = 0;
	c.write_bytecode = 0;
	c.use_frozen_modules = 1;
	c.module_search_paths_set = 1;
	PyConfig_SetString(&c, &c.home, L"/");
	PyConfig_SetString(&c, &c.program_name, L"python");
	check(Py_InitializeFromConfig(&c));
	PyConfig_Clear(&c);
	/* An endless recursion in C must become an exception before it reaches the host's limit for nested calls. */
	PyThreadState_Get()->c_recursion_remaining = 2000;
	booting = false;
	__wasilibc_deinitialize_environ();
}

static bool has_attribute(const char *name) { return gh_attribute_read(name, strlen(name), NULL, 0) >= 0; }

/* The second part of the start, which is the handler's own. */
__attribute__((export_name("guesthand_start"))) void start_script(void) {
	booting = false;
	__wasilibc_deinitialize_environ();
	__wasilibc_ensure_environ();
	draw_hash_secret();
	PyObject *main = PyImport_ImportModule("_main");
	run = main ? PyObject_GetAttrString(main, "run") : NULL;
	if (!run) die(NULL);
}

/* The first part of the start. If handlers share it, the host calls the second part for each. */
__attribute__((constructor)) static void start(void) {
	start_interpreter();
	if (!PyImport_ImportModule("_importer")) die(NULL);
	if (has_attribute("section.py._common_start") && !PyImport_ImportModule("_common_start")) die(NULL);
	if (has_attribute("start.shared")) booting = true; /* other constructors follow */
	else start_script();
}

__attribute__((export_name("handle"))) int64_t handle(void) {
	started = true; /* not earlier: after the function start, the C library reads the clock */
	PyObject *v = PyObject_CallNoArgs(run);
	int64_t outcome = v ? PyLong_AsLongLong(v) : -1;
	Py_XDECREF(v);
	if (PyErr_Occurred()) die(NULL);
	return outcome;
}

/* The host calls this after the samples, before it takes a warm image. */
__attribute__((export_name("guesthand_settle"))) void settle(void) {
	PyObject *main = PyImport_ImportModule("_main");
	if (!main || !PyObject_CallMethod(main, "settle", NULL)) die(NULL);
}
