/* The JavaScript runtime for handlers: QuickJS and the SDK as a native module. `guesthand build` adds the script as
 * the custom section guesthand.script. It is evaluated once, when an instance starts. Then its default export is
 * called for each message.
 *
 * QuickJS is included in this file, because the runtime needs its internals: async functions that are waiting,
 * reference counts, and the state of Math.random. */
#include <ctype.h>
#include <malloc.h>
#include <poll.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include <wasi/api.h>

/* ---- Places in the author's files. quickjs.patch calls number_line and locate. */

#define SCRIPT "script" /* the file name that QuickJS knows */

/* A sorted table of pairs. An entry is valid from its key up to the next one. */
typedef struct {
	uint32_t key, value;
} pair;

/* `guesthand build` joins many files into one script, and numbers their lines through. */
static const pair *script_lines; /* from an offset in the script to a line. Only set while the script is compiled. */
static size_t script_lines_count;
static const pair *script_files; /* from the first line of a file to its name, as an offset in script_names */
static size_t script_files_count;
static const char *script_names;

static const pair *find_pair(const pair *table, size_t count, uint32_t key) {
	size_t low = 0;
	while (count > 1) {
		size_t half = count / 2;
		if (table[low + half].key <= key) low += half, count -= half;
		else count = half;
	}
	return &table[low];
}

/* Returns the numbered line of an offset in the script, or -1 if QuickJS has to count lines. */
static int number_line(uint32_t offset) {
	return script_lines_count ? (int)find_pair(script_lines, script_lines_count, offset)->value : -1;
}

/* Returns the file of a numbered line, and changes the line to the one in that file. */
static const char *locate(const char *file, int *line) {
	if (!script_files_count || !file || strcmp(file, SCRIPT)) return file;
	const pair *p = find_pair(script_files, script_files_count, (uint32_t)*line);
	*line -= (int)p->key;
	return script_names + p->value;
}

static uint64_t random_seed(void); /* for Math.random */

/* A value whose reference count is at least IMMORTAL is never freed, and its count stays as it is. See memory.c. */
#define IMMORTAL (1 << 30)
#define RETAIN(count) ((count) < IMMORTAL ? ++(count) : IMMORTAL)
#define RELEASE(count) ((count) < IMMORTAL ? --(count) : IMMORTAL)

struct JSStackFrame;
static void note_abandoned(struct JSStackFrame *frame); /* from stack.c */

#include "quickjs.c"

#define IMPORT(name) __attribute__((import_module("guesthand_v1"), import_name(#name))) extern
IMPORT(payload_size) int32_t gh_payload_size(void);
IMPORT(payload_read) int32_t gh_payload_read(void *, size_t, size_t);
IMPORT(attribute_read) int32_t gh_attribute_read(const char *, size_t, void *, size_t);
IMPORT(result_write) int32_t gh_result_write(const void *, size_t);
IMPORT(error_write) int32_t gh_error_write(const void *, size_t);
IMPORT(log_write) void gh_log_write(int32_t, const void *, size_t);
IMPORT(remaining) int64_t gh_remaining(void);
IMPORT(state_read) int32_t gh_state_read(void *, size_t);
IMPORT(state_write) int32_t gh_state_write(const void *, size_t);
IMPORT(http_send) int32_t gh_http_send(const void *, size_t, const void *, size_t);
IMPORT(http_start) int32_t gh_http_start(const void *, size_t, const void *, size_t);
IMPORT(http_wait) int32_t gh_http_wait(int32_t);
IMPORT(http_header_read) int32_t gh_http_header_read(const void *, size_t, void *, size_t);
IMPORT(http_body_size) int32_t gh_http_body_size(void);
IMPORT(http_body_read) int32_t gh_http_body_read(void *, size_t, size_t);
IMPORT(kv_get) int32_t gh_kv_get(const void *, size_t, void *, size_t);
IMPORT(kv_put) int32_t gh_kv_put(const void *, size_t, const void *, size_t, int64_t);
IMPORT(kv_create) int32_t gh_kv_create(const void *, size_t, const void *, size_t, int64_t);
IMPORT(kv_delete) int32_t gh_kv_delete(const void *, size_t);
IMPORT(signal_await) int32_t gh_signal_await(const void *, size_t, void *, size_t, int64_t);
IMPORT(message_send) int32_t gh_message_send(const void *, size_t, const void *, size_t);
IMPORT(call_start) int32_t gh_call_start(const void *, size_t, const void *, size_t, const void *, size_t, int64_t);
IMPORT(call_wait) int32_t gh_call_wait(int32_t, void *, size_t);

/* From build.sh, compressed: the name and the text of each file of the SDK, each with a zero byte at the end. */
extern const uint8_t sdk[];
extern const unsigned sdk_size;

static JSRuntime *rt;
static JSContext *ctx;
/* The functions that guesthand.js returns. */
static struct {
	JSValue start_shared, start_own, describe, begin, outcome, track, unfinished, tick, tick_at_start;
} entry;
static JSValue handler; /* the script's default export */
static bool worker;     /* the instance has no image, so its start has the real clock and random numbers */
static bool started;    /* the top level of the script has run */

#include "ahead.c"
#include "memory.c"

/* ---- Arguments and results */

typedef struct {
	const uint8_t *at;
	size_t len;
	const char *text; /* the caller must free it */
} bytes;

static bool take(bytes *b, JSValueConst v) {
	b->text = NULL;
	if (JS_IsString(v)) {
		b->text = JS_ToCStringLen(ctx, &b->len, v);
		b->at = (const uint8_t *)b->text;
		return b->text != NULL;
	}
	JSClassID class = JS_GetClassID(v);
	if (class < JS_CLASS_UINT8C_ARRAY || class > JS_CLASS_DATAVIEW) { /* either an ArrayBuffer, or a TypeError */
		b->at = JS_GetArrayBuffer(ctx, &b->len, v);
		return b->at != NULL || !JS_HasException(ctx);
	}
	const JSTypedArray *view = JS_VALUE_GET_OBJ(v)->u.typed_array;
	const JSArrayBuffer *buffer = view->buffer->u.array_buffer;
	int64_t room = (int64_t)buffer->byte_length - view->offset; /* the buffer may have been detached or resized */
	b->at = buffer->data + view->offset;
	b->len = room >= view->length ? view->length : 0;
	if (view->track_rab) b->len = class == JS_CLASS_DATAVIEW ? max_int64(room, 0) : JS_VALUE_GET_OBJ(v)->u.array.count << typed_array_size_log2(class);
	return true;
}

static void drop(bytes *b) {
	if (b->text) JS_FreeCString(ctx, b->text);
}

static void free_buffer(JSRuntime *runtime, void *opaque, void *p) { js_free_rt(runtime, p); }

/* Reads size bytes with a function that reads from an offset, and returns an ArrayBuffer. */
static JSValue read_all(int32_t size, int32_t (*read)(void *, size_t, size_t)) {
	uint8_t *p = js_malloc(ctx, size > 0 ? size : 1);
	if (!p) return JS_EXCEPTION;
	int32_t n = 0;
	while (n < size) {
		int32_t k = read(p + n, size - n, n);
		if (k <= 0) break;
		n += k;
	}
	return JS_NewArrayBuffer(ctx, p, n, free_buffer, NULL, FALSE);
}

/* Reads a value of unknown size and returns an ArrayBuffer, or the host's negative answer as a number. */
static JSValue read_sized(const bytes *name, int32_t (*read)(const void *, size_t, void *, size_t)) {
	int32_t size = 256;
	for (;;) {
		uint8_t *p = js_malloc(ctx, size);
		if (!p) return JS_EXCEPTION;
		int32_t n = read(name->at, name->len, p, size);
		if (n >= 0 && n <= size) return JS_NewArrayBuffer(ctx, p, n, free_buffer, NULL, FALSE);
		js_free(ctx, p);
		if (n < 0) return JS_NewInt32(ctx, n);
		size = n;
	}
}

static int32_t read_attribute(const void *name, size_t len, void *dst, size_t size) { return gh_attribute_read(name, len, dst, size); }
static int32_t read_state(const void *name, size_t len, void *dst, size_t size) { return gh_state_read(dst, size); }

/* ---- The host object */

enum {
	IS_TOKEN, IS_LINE, HTTP_SEND,
	PAYLOAD, TEXT, BYTES, ATTRIBUTE, RESULT_WRITE, ERROR_WRITE, LOG, REMAINING, STATE_READ, STATE_WRITE, HTTP_START,
	HTTP_WAIT, HTTP_HEADER, HTTP_BODY, KV_GET, KV_PUT, KV_CREATE, KV_DELETE, MESSAGE_SEND, WAIT
};

static JSValue number_or_undefined(JSValue v) { return JS_VALUE_GET_TAG(v) == JS_TAG_INT ? JS_UNDEFINED : v; }

/* These check the name and the value of a header. A regular expression takes as long as a small handler. */
static bool is_token(const bytes *b) {
	for (size_t i = 0; i < b->len; i++)
		if (!isalnum(b->at[i]) && !(b->at[i] && strchr("-!#$%&'*+.^_`|~", b->at[i]))) return false;
	return b->len > 0;
}
static bool is_line(const bytes *b) {
	for (size_t i = 0; i < b->len; i++)
		if (b->at[i] == '\n' || b->at[i] == '\r' || !b->at[i]) return false;
	return true;
}

static JSValue call_with(int which, const bytes *a, const bytes *b, int64_t n) {
	if (which == HTTP_SEND || which == HTTP_START || (which >= KV_GET && which <= MESSAGE_SEND)) catch_up();
	switch (which) {
	case IS_TOKEN: return JS_NewBool(ctx, is_token(a));
	case IS_LINE: return JS_NewBool(ctx, is_line(a));
	case TEXT: return JS_NewStringLen(ctx, (const char *)a->at, a->len);
	case BYTES: return JS_NewArrayBufferCopy(ctx, a->at, a->len);
	case ATTRIBUTE: return number_or_undefined(read_sized(a, read_attribute));
	case RESULT_WRITE: return JS_NewInt32(ctx, gh_result_write(a->at, a->len));
	case ERROR_WRITE: return JS_NewInt32(ctx, gh_error_write(a->at, a->len));
	case STATE_WRITE: return JS_NewInt32(ctx, gh_state_write(a->at, a->len));
	case HTTP_SEND: return JS_NewInt32(ctx, gh_http_send(a->at, a->len, b->at, b->len));
	case HTTP_START: return JS_NewInt32(ctx, gh_http_start(a->at, a->len, b->at, b->len));
	case HTTP_HEADER: return number_or_undefined(read_sized(a, gh_http_header_read));
	case KV_GET: return read_sized(a, gh_kv_get);
	case KV_PUT: return JS_NewInt32(ctx, gh_kv_put(a->at, a->len, b->at, b->len, n));
	case KV_CREATE: return JS_NewInt32(ctx, gh_kv_create(a->at, a->len, b->at, b->len, n));
	case KV_DELETE: return JS_NewInt32(ctx, gh_kv_delete(a->at, a->len));
	case MESSAGE_SEND: return JS_NewInt32(ctx, gh_message_send(a->at, a->len, b->at, b->len));
	}
	return JS_UNDEFINED;
}

static JSValue call_plain(int which, int64_t n) {
	switch (which) {
	case PAYLOAD: return read_all(gh_payload_size(), gh_payload_read);
	case REMAINING: return JS_NewInt64(ctx, gh_remaining());
	case STATE_READ: return read_sized(&(bytes){0}, read_state);
	case HTTP_WAIT: return JS_NewInt32(ctx, gh_http_wait((int32_t)n));
	case HTTP_BODY: return read_all(gh_http_body_size(), gh_http_body_read);
	}
	return JS_UNDEFINED;
}

/* Waits until one of the requests has a response, and returns its id, or 0 after ms. If ms is negative, there
 * is no limit. */
static JSValue wait_for(int64_t ms, const bytes *ids) {
	struct pollfd requests[256];
	nfds_t n = 0;
	if (ms > INT32_MAX && !ids->len) { /* poll cannot wait for 25 days, and a durable handler may sleep for longer */
		nanosleep(&(struct timespec){ms / 1000, ms % 1000 * 1000000}, NULL);
		return JS_NewInt32(ctx, 0);
	}
	for (; n < countof(requests) && n < ids->len / sizeof(int32_t); n++)
		requests[n] = (struct pollfd){.fd = ((const int32_t *)ids->at)[n], .events = POLLRDNORM};
	if (poll(requests, n, ms > INT32_MAX ? INT32_MAX : (int)ms) > 0)
		for (nfds_t i = 0; i < n; i++)
			if (requests[i].revents) return JS_NewInt32(ctx, requests[i].fd);
	return JS_NewInt32(ctx, 0);
}

/* The arguments are bytes, bytes, number. Some functions have fewer. */
static JSValue call_host(JSContext *c, JSValueConst self, int argc, JSValueConst *argv, int which) {
	bytes a = {0}, b = {0};
	int64_t n = 0;
	if (which == HTTP_WAIT) {
		if (JS_ToInt64(ctx, &n, argv[0])) return JS_EXCEPTION;
		return call_plain(which, n);
	}
	if (which == LOG || which == WAIT) {
		if (JS_ToInt64(ctx, &n, argv[0]) || !take(&a, argv[1])) return JS_EXCEPTION;
		if (which == WAIT) return wait_for(n, &a);
		gh_log_write((int32_t)n, a.at, a.len);
		drop(&a);
		return JS_UNDEFINED;
	}
	if (which == PAYLOAD || which == REMAINING || which == STATE_READ || which == HTTP_BODY) return call_plain(which, 0);
	bool two = which == HTTP_SEND || which == HTTP_START || which == KV_PUT || which == KV_CREATE || which == MESSAGE_SEND;
	if (!take(&a, argv[0])) return JS_EXCEPTION;
	JSValue v = JS_EXCEPTION;
	if ((!two || take(&b, argv[1])) && (argc < 3 || !JS_ToInt64(ctx, &n, argv[2]))) v = call_with(which, &a, &b, n);
	drop(&a);
	drop(&b);
	return v;
}

static int64_t signal_timeout; /* of the current js_signal_await, ms */
static int32_t read_signal(const void *name, size_t len, void *dst, size_t size) {
	return gh_signal_await(name, len, dst, size, signal_timeout);
}

static JSValue js_signal_await(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	bytes name;
	if (JS_ToInt64(ctx, &signal_timeout, argv[1]) || !take(&name, argv[0])) return JS_EXCEPTION;
	JSValue v = read_sized(&name, read_signal);
	drop(&name);
	return v;
}

/* callStart(name, target, body, ms) and callWait(id) reach every capability of the host. */
static JSValue js_call_start(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	bytes name = {0}, target = {0}, body = {0};
	int64_t ms;
	JSValue v = JS_EXCEPTION;
	if (!JS_ToInt64(ctx, &ms, argv[3]) && take(&name, argv[0]) && take(&target, argv[1]) && take(&body, argv[2])) {
		if (!noticed && name.text && is_noticeable(name.text)) catch_up();
		v = JS_NewInt32(ctx, gh_call_start(name.at, name.len, target.at, target.len, body.at, body.len, ms));
	}
	drop(&name);
	drop(&target);
	drop(&body);
	return v;
}

static int32_t read_answer(const void *id, size_t len, void *dst, size_t size) {
	return gh_call_wait(*(const int32_t *)id, dst, size);
}

static JSValue js_call_wait(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	int32_t id;
	if (JS_ToInt32(ctx, &id, argv[0])) return JS_EXCEPTION;
	return read_sized(&(bytes){(const uint8_t *)&id, sizeof id}, read_answer);
}

#include "codec.c"
#include "files.c"
#include "inner.c"
#include "language.c"
#include "library.c"
#include "promise.c"
#include "regexp.c"
#include "stack.c"
#include "text.c"

#include "buffer.c" /* it needs text.c */

#define HOST(name, length, which) JS_CFUNC_MAGIC_DEF(name, length, call_host, which)
static const JSCFunctionListEntry host_functions[] = {
	HOST("isToken", 1, IS_TOKEN), HOST("isLine", 1, IS_LINE), HOST("httpSend", 2, HTTP_SEND),
	HOST("payload", 0, PAYLOAD), HOST("text", 1, TEXT), HOST("bytes", 1, BYTES), HOST("attribute", 1, ATTRIBUTE),
	HOST("resultWrite", 1, RESULT_WRITE), HOST("errorWrite", 1, ERROR_WRITE), HOST("log", 2, LOG),
	HOST("remaining", 0, REMAINING), HOST("stateRead", 0, STATE_READ), HOST("stateWrite", 1, STATE_WRITE),
	HOST("httpStart", 2, HTTP_START), HOST("httpWait", 1, HTTP_WAIT), HOST("httpHeader", 1, HTTP_HEADER), HOST("httpBody", 0, HTTP_BODY),
	HOST("kvGet", 1, KV_GET), HOST("kvPut", 3, KV_PUT), HOST("kvCreate", 3, KV_CREATE), HOST("kvDelete", 1, KV_DELETE),
	HOST("messageSend", 2, MESSAGE_SEND), HOST("wait", 2, WAIT), JS_CFUNC_DEF("signalAwait", 2, js_signal_await),
	JS_CFUNC_DEF("callStart", 4, js_call_start), JS_CFUNC_DEF("callWait", 1, js_call_wait),
	JS_CFUNC_DEF("digest", 3, js_digest), JS_CFUNC_DEF("random", 1, js_random), JS_CFUNC_DEF("now", 0, js_now),
	JS_CFUNC_DEF("toBase64", 1, js_to_base64), JS_CFUNC_DEF("fromBase64", 1, js_from_base64),
	JS_CFUNC_DEF("readText", 3, js_read_text), JS_CFUNC_DEF("writeText", 4, js_write_text), JS_CFUNC_DEF("textSize", 1, js_text_size),
	JS_CFUNC_DEF("toHex", 3, js_to_hex), JS_CFUNC_DEF("fromHex", 1, js_from_hex), JS_CFUNC_DEF("shortcut", 2, js_shortcut),
	JS_CFUNC_DEF("httpCancel", 1, js_http_cancel), JS_CFUNC_DEF("pending", 0, js_pending), JS_CFUNC_DEF("when", 3, js_when),
	JS_CFUNC_MAGIC_DEF("fulfill", 2, js_settle, false), JS_CFUNC_MAGIC_DEF("reject", 2, js_settle, true),
	JS_CFUNC_DEF("context", 0, js_context), JS_CFUNC_DEF("setContext", 1, js_set_context),
	JS_CFUNC_DEF("memory", 1, js_memory), JS_CFUNC_DEF("isProxy", 1, js_is_proxy), JS_CFUNC_DEF("hide", 1, js_hide),
	JS_CFUNC_DEF("innerFunction", 4, js_inner_function), JS_CFUNC_DEF("innerMemory", 2, js_inner_memory),
	JS_CFUNC_DEF("setZone", 1, js_set_zone), JS_CFUNC_DEF("unpack", 2, js_unpack), JS_CFUNC_DEF("file", 6, js_file),
	JS_CFUNC_DEF("runAhead", 1, js_run_ahead), JS_CFUNC_DEF("noticed", 0, js_noticed), JS_CFUNC_DEF("unawaited", 0, js_unawaited),
	JS_CFUNC_DEF("handled", 1, js_handled), JS_CFUNC_DEF("places", 0, js_places), JS_CFUNC_DEF("makeFinal", 1, js_make_final),
};

/* ---- Start */

/* If an instance reads the clock or random numbers from WASI while it starts, the host cannot copy it for other
 * messages. But the top level of a script runs once, as in Node, and may share the time and what Math.random returns.
 * So they come from other sources then. crypto still asks the host. */

static size_t start_attribute(const char *name, char *text, size_t size) {
	int32_t n = gh_attribute_read(name, strlen(name), text, size - 1);
	n = n < 0 ? 0 : n < (int32_t)size ? n : (int32_t)size - 1;
	text[n] = 0;
	return (size_t)n;
}

__wasi_errno_t __real___wasi_clock_time_get(__wasi_clockid_t, __wasi_timestamp_t, __wasi_timestamp_t *);
__wasi_errno_t __wrap___wasi_clock_time_get(__wasi_clockid_t id, __wasi_timestamp_t precision, __wasi_timestamp_t *t) {
	static __wasi_timestamp_t start, passed; /* in ns */
	if (started || worker) {
		__wasi_errno_t e = __real___wasi_clock_time_get(id, precision, t);
		*t += lead * 1000000;
		return e;
	}
	char ms[24];
	if (!start && start_attribute("start.time", ms, sizeof ms)) start = strtoull(ms, NULL, 10) * 1000000;
	passed += 1000; /* a loop may wait for some time to pass */
	*t = (id == __WASI_CLOCKID_REALTIME ? start : 0) + passed;
	return 0;
}

static uint64_t random_seed(void) {
	uint64_t seed = 0;
	if (started || worker) {
		if (getentropy(&seed, sizeof seed)) __builtin_trap();
		return seed;
	}
	char text[64];
	start_attribute("start.seed", text, sizeof text);
	for (const char *p = text; *p; p++) seed = (seed ^ (uint8_t)*p) * 1099511628211u; /* FNV-1a */
	return seed ? seed : 1;
}

/* Ends the instance and writes a line to standard error, which the host shows. */
static _Noreturn void die(const char *text, size_t len) {
	write(2, text, len);
	write(2, "\n", 1);
	__builtin_trap();
}

static JSValue call_entry(JSValueConst f, int argc, JSValueConst *argv) { return JS_Call(ctx, f, JS_UNDEFINED, argc, argv); }

/* Ends the instance with the pending exception. */
static _Noreturn void die_of_exception(void) {
	JSValue e = JS_GetException(ctx);
	JSValue text = JS_IsUndefined(entry.describe) ? JS_DupValue(ctx, e) : call_entry(entry.describe, 1, &e);
	size_t len = 0;
	const char *s = JS_IsException(text) ? NULL : JS_ToCStringLen(ctx, &len, text);
	if (!s) die("out of memory", 13);
	if (gh_error_write(s, len) == 0) __builtin_trap(); /* during a run, this is the error text */
	die(s, len);
}

/* QuickJS calls this when it rejects a promise that nothing waits for, and again if something does later. */
static void track_rejection(JSContext *c, JSValueConst promise, JSValueConst reason, BOOL handled, void *opaque) {
	JSValue v = call_entry(entry.track, 3, (JSValueConst[]){promise, reason, JS_NewBool(ctx, handled)});
	if (JS_IsException(v)) JS_FreeValue(ctx, JS_GetException(ctx)); /* out of stack or memory */
}

static void run_jobs(void) {
	JSContext *c;
	int n;
	while ((n = JS_ExecutePendingJob(rt, &c)) > 0) {
	}
	if (n < 0) die_of_exception();
}

/* Returns the text of a custom section, with a zero byte at the end, or NULL if it does not exist. */
static char *section(const char *name, size_t *len) {
	int32_t n = gh_attribute_read(name, strlen(name), NULL, 0);
	if (n < 0) return NULL;
	char *p = js_malloc(ctx, (size_t)n + 1);
	if (!p) die("out of memory", 13);
	gh_attribute_read(name, strlen(name), p, (size_t)n);
	p[n] = 0;
	*len = (size_t)n;
	return p;
}

static void load_sdk(void) {
	entry.describe = JS_UNDEFINED;
	JSValue host = JS_NewObject(ctx), shared = JS_NewObject(ctx), made = JS_UNDEFINED;
	JS_SetPropertyFunctionList(ctx, host, host_functions, countof(host_functions));
	DynBuf files;
	dbuf_init(&files);
	if (!inflate_text(&files, &(bytes){sdk, sdk_size})) die("out of memory", 13);
	for (const char *name = (char *)files.buf, *text; *name; name = text + strlen(text) + 1) {
		text = name + strlen(name) + 1;
		JS_FreeValue(ctx, made);
		JSValue make = JS_Eval(ctx, text, strlen(text), name, JS_EVAL_TYPE_GLOBAL);
		if (JS_IsException(make)) die_of_exception();
		made = JS_Call(ctx, make, JS_UNDEFINED, 2, (JSValueConst[]){host, shared});
		if (JS_IsException(made)) die_of_exception();
		JS_FreeValue(ctx, make);
	}
	dbuf_free(&files);
	entry.describe = JS_GetPropertyStr(ctx, made, "describe");
	entry.start_shared = JS_GetPropertyStr(ctx, made, "startShared");
	entry.start_own = JS_GetPropertyStr(ctx, made, "startOwn");
	entry.begin = JS_GetPropertyStr(ctx, made, "begin");
	entry.outcome = JS_GetPropertyStr(ctx, made, "outcome");
	entry.track = JS_GetPropertyStr(ctx, made, "track");
	entry.unfinished = JS_GetPropertyStr(ctx, made, "unfinished");
	entry.tick = JS_GetPropertyStr(ctx, made, "tick");
	entry.tick_at_start = JS_GetPropertyStr(ctx, made, "tickAtStart");
	JS_FreeValue(ctx, made);
	JS_FreeValue(ctx, host);
	JS_FreeValue(ctx, shared);
}

static void load_file_names(void) {
	size_t len;
	uint32_t *files = (uint32_t *)section("section.guesthand.script.files", &len);
	if (files) {
		script_files_count = files[0];
		script_files = (const pair *)(files + 1);
		script_names = (const char *)(script_files + script_files_count);
	}
}

#include "bytecode.c"

/* Lets the top level of the script continue. Returns false if nothing can happen before there is a message. */
static bool tick_at_start(JSValueConst top_level) {
	JSValue waits = JS_NewBool(ctx, JS_PromiseState(ctx, top_level) == JS_PROMISE_PENDING);
	JSValue v = call_entry(entry.tick_at_start, 1, &waits);
	if (JS_IsException(v)) die_of_exception();
	return JS_ToBool(ctx, v);
}

/* Evaluates the script. Its top level may use await, but not for something that needs a message. */
static JSModuleDef *evaluate(JSValue compiled) {
	JSModuleDef *module = JS_VALUE_GET_PTR(compiled);
	JSValue v = JS_EvalFunction(ctx, compiled);
	if (JS_IsException(v)) die_of_exception();
	do run_jobs();
	while (JS_PromiseState(ctx, v) != JS_PROMISE_REJECTED && tick_at_start(v));
	if (JS_PromiseState(ctx, v) == JS_PROMISE_REJECTED) {
		JS_Throw(ctx, JS_PromiseResult(ctx, v));
		die_of_exception();
	}
	const char waits[] = "the top level of the script waits for something that needs a message, or instances = \"worker\"";
	const char never[] = "the top level of the script waits for something that never happens";
	if (worker && JS_PromiseState(ctx, v) == JS_PROMISE_PENDING) die(never, sizeof never - 1);
	if (JS_PromiseState(ctx, v) == JS_PROMISE_PENDING) die(waits, sizeof waits - 1);
	JS_FreeValue(ctx, v);
	return module;
}

static void load_script(void) {
	const char none[] = "this is the JavaScript runtime without a script: guesthand build attaches one";
	script_text = section("section.guesthand.script", &script_size);
	if (!script_text) die(none, sizeof none - 1);
	load_file_names();
	if (only_compiles()) return;
	JSModuleDef *module = evaluate(compiled_script());
	JSValue names = JS_GetModuleNamespace(ctx, module);
	handler = JS_GetPropertyStr(ctx, names, "default");
	JS_FreeValue(ctx, names);
	const char no_function[] = "the script exports no default function: export default function (message) {...}";
	if (!JS_IsFunction(ctx, handler)) die(no_function, sizeof no_function - 1);
	const char generator[] = "the default export is a generator, so a call would not run its code: remove the *";
	JSFunctionBytecode *code = JS_GetFunctionBytecode(handler);
	if (code && code->func_kind & JS_FUNC_GENERATOR) die(generator, sizeof generator - 1);
}

static int waiting_at_start;
static JSValue context_at_start;

/* The second part of the start, which is the handler's own. */
__attribute__((export_name("guesthand_start"))) void start_script(void) {
	JS_UpdateStackTop(rt);
	if (JS_IsException(call_entry(entry.start_own, 0, NULL))) die_of_exception();
	load_script();
	if (!settle_memory(worker)) die_of_exception();
	waiting_at_start = rt->waiting;
	context_at_start = JS_DupValue(ctx, rt->async_context);
	set_value(ctx, &rt->matched, JS_UNDEFINED); /* or each message would write to its page */
	open_nursery(FOR_MESSAGE);
	started = true;
}

/* The first part of the start. If handlers share it, the host calls the second part for each. ABI.md says what this part
 * may ask of the host. */
__attribute__((constructor)) static void start(void) {
	char limit[24];
	worker = gh_attribute_read("worker", strlen("worker"), NULL, 0) > 0;
	if (start_attribute("start.memory", limit, sizeof limit)) memory_limit = strtoull(limit, NULL, 10);
	rt = JS_NewRuntime2(&memory, NULL);
	/* The stack has 1 MiB. This limit is reached before the host's limit for nested calls, so a script
	 * with an endless recursion gets an exception with its line. */
	JS_SetMaxStackSize(rt, 560 << 10);
	ctx = JS_NewContextRaw(rt);
	JS_AddIntrinsicBaseObjects(ctx);
	JS_AddIntrinsicDate(ctx);
	JS_AddIntrinsicEval(ctx);
	JS_AddIntrinsicStringNormalize(ctx);
	JS_AddIntrinsicRegExp(ctx);
	JS_AddIntrinsicJSON(ctx);
	JS_AddIntrinsicProxy(ctx);
	JS_AddIntrinsicMapSet(ctx);
	JS_AddIntrinsicTypedArrays(ctx);
	JS_AddIntrinsicPromise(ctx);
	JS_AddIntrinsicWeakRef(ctx);
	JS_SetPropertyFunctionList(ctx, ctx->regexp_ctor, match_properties, countof(match_properties));
	if (!create_builtins()) die("out of memory", 13);
	note_regexp_members();
	load_sdk();
	JS_SetHostPromiseRejectionTracker(rt, track_rejection, NULL);
	if (JS_IsException(call_entry(entry.start_shared, 0, NULL)) || !settle_shared_memory()) die_of_exception();
	if (gh_attribute_read("start.shared", strlen("start.shared"), NULL, 0) < 0) start_script();
}

/* ---- A message */

__attribute__((export_name("handle"))) int64_t handle(void) {
	if (for_build.bytes) return gh_result_write(for_build.bytes, for_build.size) != 0;
	ctx->random_state = 0; /* each message needs its own random numbers */
	starved = false;
	if (abandoned.count) abandoned.count = 0; /* most messages need not write to its page */
	set_value(ctx, &rt->async_context, JS_DupValue(ctx, context_at_start));
	JS_UpdateStackTop(rt);
	JSValue v = call_entry(entry.begin, 1, &handler);
	for (;;) {
		if (JS_IsException(v)) die_of_exception();
		run_jobs();
		v = call_entry(entry.outcome, 0, NULL);
		if (!JS_IsUndefined(v)) break;
		if (abandoned.count) abandoned.is_complete = true;
		v = call_entry(entry.tick, 0, NULL);
	}
	int64_t outcome = 1;
	if (JS_IsException(v) || JS_ToInt64(ctx, &outcome, v)) die_of_exception();
	if (starved && outcome == 1) __builtin_trap(); /* so the host can report memory as the cause */
	return outcome;
}

/* Reports whether an async function or the handler's promise could continue during the next message. */
__attribute__((export_name("guesthand_unfinished"))) int32_t unfinished(void) {
	JS_UpdateStackTop(rt);
	return rt->waiting > waiting_at_start || JS_ToBool(ctx, call_entry(entry.unfinished, 0, NULL)) != 0;
}

/* The host calls this after the samples, before it takes a warm image. */
__attribute__((export_name("guesthand_settle"))) void settle(void) {
	if (!settle_memory(worker)) die_of_exception();
}
