/* guesthand.h: the SDK for handlers in C and C++. It is one header without dependencies, and does not even need a
 * C library. Copy it into your project.
 *
 * A handler is a function without parameters that returns an outcome. In one source file:
 *
 *     #include "guesthand.h"
 *
 *     static gh_outcome charge(int64_t order) {
 *         return busy() ? gh_retry_after("the bank is busy", 30000) : gh_ok();
 *     }
 *
 *     static gh_outcome handle(void) {
 *         int64_t order;
 *         gh_outcome o = gh_payload_int(&order);
 *         if (gh_failed(o)) return o;                       // not a number: permanent
 *         o = charge(order);
 *         if (gh_failed(o)) return gh_wrap(o, "charge");    // still retry-after 30 s
 *         return gh_result("charged");
 *     }
 *
 *     GH_HANDLER(handle)
 *
 * Build a native module without a C library, or with one, or a command. For a command, write GH_COMMAND(handle)
 * instead of GH_HANDLER(handle):
 *
 *     clang --target=wasm32 -O2 -mbulk-memory -nostdlib -Wl,--no-entry -Wl,--stack-first \
 *         -Wl,--strip-all -o h.wasm h.c
 *     clang --target=wasm32-wasi -O2 -mexec-model=reactor -Wl,--strip-all -o h.wasm h.c
 *     clang --target=wasm32-wasi -O2 -Wl,--strip-all -o h.wasm h.c
 *
 * Outcomes: gh_ok() is success. gh_error() is a failure, which the host retries with the backoff of its retry
 * policy. gh_retry_after(), gh_permanent() and so on are marked failures with another outcome. gh_wrap() adds words
 * before the text of a failure and keeps its mark. To replace the mark and keep the text, mark the failure again
 * with NULL as text.
 *
 * There is one buffer of GH_TEXT bytes for the text of a failure. Longer texts are cut. So there can be only one
 * failure at a time. If you have handled a failure yourself, call gh_forget().
 *
 * Strings end with a zero byte. Sizes are in bytes, and times in milliseconds. gh_fetch, gh_send and gh_kv_* return
 * GH_NOT_GRANTED unless the host's configuration allows them for this handler.
 */
#ifndef GUESTHAND_H
#define GUESTHAND_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifndef GH_TEXT
#define GH_TEXT 2048 /* the longest text of a failure, and the longest head of a request */
#endif

#ifdef __cplusplus
extern "C" {
#endif

/* The functions of the host. The host checks pointers and sizes. Functions that read a text return its
 * full size and copy what fits. */
#define GH_IMPORT(name) __attribute__((import_module("guesthand_v1"), import_name(#name))) extern
GH_IMPORT(payload_size) int32_t gh_payload_size(void);
GH_IMPORT(payload_read) int32_t gh_payload_read(void *dst, size_t len, size_t offset);
GH_IMPORT(attribute_read) int32_t gh_attribute_read(const char *name, size_t name_len, void *dst, size_t len);
GH_IMPORT(result_write) int32_t gh_result_write(const void *ptr, size_t len);
GH_IMPORT(error_write) int32_t gh_error_write(const char *ptr, size_t len);
GH_IMPORT(log_write) void gh_log_write(int32_t level, const char *ptr, size_t len);
/* The time until the run's deadline. If the host is stopping, it is the time until the end of its drain.
 * At 0 or less, the handler should return at once. */
GH_IMPORT(remaining) int64_t gh_remaining(void);
/* Reads up to 4 KiB that this run or an earlier run of this message has stored. Returns the full size. */
GH_IMPORT(state_read) int32_t gh_state_read(void *dst, size_t len);
GH_IMPORT(state_write) int32_t gh_state_write(const void *ptr, size_t len);
GH_IMPORT(http_send) int32_t gh_http_send(const char *head, size_t head_len, const void *body, size_t body_len);
GH_IMPORT(http_start) int32_t gh_http_start(const char *head, size_t head_len, const void *body, size_t body_len);
GH_IMPORT(http_wait) int32_t gh_http_wait(int32_t id);
GH_IMPORT(http_header_read) int32_t gh_http_header_read(const char *name, size_t name_len, char *dst, size_t len);
/* The body of the latest response. */
GH_IMPORT(http_body_size) int32_t gh_http_body_size(void);
GH_IMPORT(http_body_read) int32_t gh_http_body_read(void *dst, size_t len, size_t offset);
/* A key has up to 256 bytes with any values. Each handler has its own keys, which all hosts share.
 * gh_kv_get returns the full size of the value. gh_kv_create returns 0 if it has stored the value, or 1 if
 * the key exists. A negative result is an error. A ttl of 0 means no limit. */
GH_IMPORT(kv_get) int32_t gh_kv_get(const void *key, size_t key_len, void *dst, size_t len);
GH_IMPORT(kv_put) int32_t gh_kv_put(const void *key, size_t key_len, const void *value, size_t len, int64_t ttl_ms);
GH_IMPORT(kv_create) int32_t gh_kv_create(const void *key, size_t key_len, const void *value, size_t len, int64_t ttl_ms);
GH_IMPORT(kv_delete) int32_t gh_kv_delete(const void *key, size_t key_len);
GH_IMPORT(message_send) int32_t gh_message_send(const char *head, size_t head_len, const void *body, size_t body_len);
/* Waits until `guesthand signal` or the API sends the signal with this name. Returns the full size of its payload,
 * GH_TIMED_OUT or another error. The handler must be durable, and needs no worker while it waits. */
GH_IMPORT(signal_await) int32_t gh_await(const char *name, size_t name_len, void *dst, size_t len, int64_t timeout_ms);
GH_IMPORT(call_start) int32_t gh_call_start(const char *name, size_t name_len, const char *target, size_t target_len,
                                            const void *body, size_t body_len, int64_t ms);
GH_IMPORT(call_wait) int32_t gh_call_wait(int32_t id, void *dst, size_t len);

/* The errors of host functions. */
enum {
	GH_ABSENT = -1,
	GH_NOT_GRANTED = -2,
	GH_TOO_LARGE = -3, /* or over a quota */
	GH_UNAVAILABLE = -4, /* an I/O error */
	GH_MALFORMED = -5,
	GH_TIMED_OUT = -6
};

/* The levels of gh_log. */
enum { GH_DEBUG = -4, GH_INFO = 0, GH_WARN = 4, GH_ERROR = 8 };

/* What the host does with the message: delay << 8 | code. */
typedef int64_t gh_outcome;

/* A buffer for text. Text that does not fit is cut, and `cut` is set. */
typedef struct {
	char *at;
	size_t len, size;
	bool cut;
} gh_buffer;

static char gh_text_bytes[GH_TEXT];
static size_t gh_text_len; /* the length of the failure's text */

static inline size_t gh_len(const char *s) {
	size_t n = 0;
	while (s && s[n]) n++;
	return n;
}

static inline void gh_add_bytes(gh_buffer *b, const char *p, size_t n) {
	for (size_t i = 0; i < n; i++) {
		if (b->len == b->size) {
			b->cut = true;
			return;
		}
		b->at[b->len++] = p[i];
	}
}

static inline void gh_add(gh_buffer *b, const char *s) { gh_add_bytes(b, s, gh_len(s)); }

static inline void gh_add_int(gh_buffer *b, int64_t n) {
	char digits[20];
	size_t i = sizeof digits;
	uint64_t left = n < 0 ? 0 - (uint64_t)n : (uint64_t)n;
	do digits[--i] = (char)('0' + left % 10);
	while (left /= 10);
	if (n < 0) digits[--i] = '-';
	gh_add_bytes(b, digits + i, sizeof digits - i);
}

/* The text for an error of a host function. */
static inline const char *gh_error_name(int32_t error) {
	switch (error) {
	case GH_ABSENT: return "absent";
	case GH_NOT_GRANTED: return "not granted";
	case GH_TOO_LARGE: return "too large";
	case GH_UNAVAILABLE: return "not available";
	case GH_MALFORMED: return "malformed";
	case GH_TIMED_OUT: return "timed out";
	}
	return "host error";
}

/* ---- Outcomes */

static inline gh_outcome gh_ok(void) { return 0; }
static inline bool gh_failed(gh_outcome o) { return o != 0; }

/* Drops the text of a failure that you have handled yourself. */
static inline void gh_forget(void) { gh_text_len = 0; }

static inline gh_outcome gh_mark(int code, const char *text, int64_t delay_ms) {
	if (text) {
		gh_buffer b = {gh_text_bytes, 0, GH_TEXT, false};
		gh_add(&b, text);
		gh_text_len = b.len;
	}
	const int64_t most = 1LL << 54; /* the highest bit must stay free; the host refuses such a long delay */
	return (delay_ms < 0 ? 0 : delay_ms < most ? delay_ms : most) << 8 | code;
}

/* An ordinary failure, which the host retries after the policy's backoff. Both functions do the same. */
static inline gh_outcome gh_error(const char *text) { return gh_mark(1, text, 0); }
static inline gh_outcome gh_retry(const char *text) { return gh_mark(1, text, 0); }
/* A failure that the host retries after ms instead of the backoff. 0 or less means the backoff. */
static inline gh_outcome gh_retry_after(const char *text, int64_t ms) { return gh_mark(10, text, ms); }
/* Asks the host to run the message again after ms, which is at least 1 s. This does not count as a
 * failure. */
static inline gh_outcome gh_delay(const char *text, int64_t ms) { return gh_mark(11, text, ms); }
/* A failure that a retry cannot fix. The message becomes a dead letter. */
static inline gh_outcome gh_permanent(const char *text) { return gh_mark(12, text, 0); }
/* Leaves the message to the broker's own policy for rejected messages. */
static inline gh_outcome gh_reject(const char *text) { return gh_mark(13, text, 0); }
/* Like gh_delay, and this host also starts no other message of this job for ms. */
static inline gh_outcome gh_pause(const char *text, int64_t ms) { return gh_mark(14, text, ms); }

/* The name of an outcome. */
static inline const char *gh_word(gh_outcome o) {
	switch (o & 0xff) {
	case 0: return "success";
	case 10: return "retry-after";
	case 11: return "delay";
	case 12: return "permanent";
	case 13: return "reject";
	case 14: return "pause";
	}
	return "retry";
}

/* Adds "context: " before the text of a failure, and keeps its mark. If there is no text, it uses the name
 * of the outcome. */
static inline gh_outcome gh_wrap(gh_outcome o, const char *context) {
	if (!gh_failed(o)) return o;
	if (!gh_text_len) gh_mark((int)(o & 0xff), gh_word(o), 0);
	size_t add = gh_len(context) + 2;
	if (add > GH_TEXT) add = GH_TEXT;
	size_t keep = gh_text_len < GH_TEXT - add ? gh_text_len : GH_TEXT - add;
	for (size_t i = keep; i > 0; i--) gh_text_bytes[add + i - 1] = gh_text_bytes[i - 1];
	gh_buffer b = {gh_text_bytes, 0, add, false};
	gh_add(&b, context);
	gh_add(&b, ": ");
	gh_text_len = add + keep;
	return o;
}

/* Converts the result of a host function. A negative one becomes an unmarked failure, any other one
 * success. */
static inline gh_outcome gh_check(int32_t answer, const char *what) {
	return answer < 0 ? gh_wrap(gh_error(gh_error_name(answer)), what) : gh_ok();
}

/* Ends the run at once as a retry, with this text. It can be called anywhere. */
static inline __attribute__((noreturn)) void gh_panic(const char *text) {
	gh_error_write(text, gh_len(text));
	__builtin_trap();
}

#define GH_STRING(x) #x
#define GH_LINE(x) GH_STRING(x)
/* Calls gh_panic with the place and the condition if the condition is false. */
#define GH_ASSERT(condition) \
	((condition) ? (void)0 : gh_panic(__FILE__ ":" GH_LINE(__LINE__) ": " #condition " does not hold"))

/* ---- The message */

/* Reads the payload from an offset on. Returns the number of copied bytes, which is 0 at the end. */
static inline size_t gh_payload(void *dst, size_t len, size_t offset) {
	return (size_t)gh_payload_read(dst, len, offset);
}

/* Parses the payload as a decimal number. It skips a byte order mark. An error is permanent. */
static inline gh_outcome gh_payload_int(int64_t *n) {
	char text[32];
	size_t len = gh_payload(text, sizeof text, 0), i = 0;
	if (len >= 3 && text[0] == '\xEF' && text[1] == '\xBB' && text[2] == '\xBF') i = 3;
	bool minus = i < len && text[i] == '-';
	i += minus;
	uint64_t value = 0, most = (uint64_t)INT64_MAX + (minus ? 1 : 0);
	bool good = i < len && len < sizeof text;
	for (; good && i < len; i++) {
		uint64_t digit = (uint64_t)(text[i] - '0');
		good = digit <= 9 && value <= (most - digit) / 10;
		if (good) value = value * 10 + digit;
	}
	if (!good) return gh_wrap(gh_permanent("no decimal number"), "decode the payload");
	*n = (int64_t)(minus ? 0 - value : value);
	return gh_ok();
}

/* Appends to the result, which the host uses if the run succeeds. */
static inline gh_outcome gh_result_bytes(const void *p, size_t len) {
	return gh_check(gh_result_write(p, len), "write the result");
}
static inline gh_outcome gh_result(const char *text) { return gh_result_bytes(text, gh_len(text)); }

/* Ends a text with a zero byte. n is its full size, of which at most size - 1 bytes were read. */
static inline int32_t gh_end(int32_t n, char *dst, size_t size) {
	if (size) dst[n < 0 ? 0 : (size_t)n < size ? (size_t)n : size - 1] = 0;
	return n;
}

/* Reads an attribute, cut to size - 1 bytes: "id", "job", "queue", "subject", "headers" (the names, one per line),
 * "header.NAME", "config.NAME", "secret.NAME", "section.NAME" or "traceparent". Returns the full size, or
 * GH_ABSENT with an empty text. To ask only for the size, set size to 0. */
static inline int32_t gh_attribute(const char *name, char *dst, size_t size) {
	return gh_end(gh_attribute_read(name, gh_len(name), dst, size ? size - 1 : 0), dst, size);
}

static inline int64_t gh_decimal(const char *text) {
	int64_t n = 0;
	size_t i = text[0] == '-';
	for (; text[i] >= '0' && text[i] <= '9'; i++) n = n * 10 + (text[i] - '0');
	return text[0] == '-' ? -n : n;
}

/* Returns an attribute that is a number, or 0 if it is absent: "attempt" (1 in the first run), "failures",
 * "delays", "stalls", "interruptions", "max_attempts" (0: no limit), "enqueued_at" and "deadline" (both
 * Unix time in ms). */
static inline int64_t gh_number(const char *name) {
	char text[24];
	gh_attribute(name, text, sizeof text);
	return gh_decimal(text);
}

static inline void gh_log(int32_t level, const char *text) { gh_log_write(level, text, gh_len(text)); }

/* Stores up to 4 KiB for the next run of this message, which may be on another host. The host keeps the
 * state if the handler returns a retry, retry-after, delay or pause. */
static inline gh_outcome gh_set_state(const void *p, size_t len) {
	return gh_check(gh_state_write(p, len), "write the state");
}

/* ---- HTTP and messages */

typedef struct {
	const char *name, *value;
} gh_header;

static inline bool gh_one_line(const char *s) {
	for (; s && *s; s++)
		if (*s == '\r' || *s == '\n') return false;
	return true;
}

/* Adds a header. Returns false if it has a line break, or a colon in its name. */
static inline bool gh_add_header(gh_buffer *b, gh_header h) {
	gh_add(b, "\n");
	gh_add(b, h.name);
	gh_add(b, ": ");
	gh_add(b, h.value);
	for (const char *s = h.name; *s; s++)
		if (*s == ':') return false;
	return gh_one_line(h.name) && gh_one_line(h.value);
}

/* Writes the head of a request. Returns 0 or a negative error. */
static inline int32_t gh_head(gh_buffer *b, const char *method, const char *url, const gh_header *headers, size_t count) {
	bool good = gh_one_line(method) && gh_one_line(url);
	gh_add(b, method);
	gh_add(b, " ");
	gh_add(b, url);
	for (size_t i = 0; i < count; i++) good = gh_add_header(b, headers[i]) && good;
	if (b->cut) return GH_TOO_LARGE;
	return good ? 0 : GH_MALFORMED;
}

/* Sends an HTTP request. Returns the status of the response, or a negative error if there was no response.
 * The URL and the headers together can have GH_TEXT bytes. */
static inline int32_t gh_fetch(const char *method, const char *url, const gh_header *headers, size_t count,
                               const void *body, size_t body_len) {
	char text[GH_TEXT];
	gh_buffer head = {text, 0, sizeof text, false};
	int32_t error = gh_head(&head, method, url, headers, count);
	return error ? error : gh_http_send(text, head.len, body, body_len);
}

/* Starts an HTTP request and returns at once, so that several can run at the same time. gh_wait then waits
 * for the response, and returns the same as gh_fetch:
 *
 *     int32_t a = gh_start_fetch("GET", first, NULL, 0, NULL, 0);
 *     int32_t b = gh_start_fetch("GET", second, NULL, 0, NULL, 0);
 *     gh_outcome o = gh_response(gh_wait(a));        // read this response before you wait for b
 */
static inline int32_t gh_start_fetch(const char *method, const char *url, const gh_header *headers, size_t count,
                                     const void *body, size_t body_len) {
	char text[GH_TEXT];
	gh_buffer head = {text, 0, sizeof text, false};
	int32_t error = gh_head(&head, method, url, headers, count);
	return error ? error : gh_http_start(text, head.len, body, body_len);
}
static inline int32_t gh_wait(int32_t request) { return request < 0 ? request : gh_http_wait(request); }

/* Reads a header of the latest response, like gh_attribute. */
static inline int32_t gh_response_header(const char *name, char *dst, size_t size) {
	return gh_end(gh_http_header_read(name, gh_len(name), dst, size ? size - 1 : 0), dst, size);
}

static inline int gh_two_digits(const char *s) {
	if (s[0] < '0' || s[0] > '9' || s[1] < '0' || s[1] > '9') return -1;
	return (s[0] - '0') * 10 + (s[1] - '0');
}

/* Converts a date like "Sun, 06 Nov 1994 08:49:37 GMT" to Unix seconds. Returns -1 for other text. */
static inline int64_t gh_http_date(const char *s) {
	const char *months = "JanFebMarAprMayJunJulAugSepOctNovDec";
	if (gh_len(s) != 29 || s[16] != ' ' || s[19] != ':' || s[22] != ':') return -1;
	int month = 0;
	while (month < 12 && !(s[8] == months[3 * month] && s[9] == months[3 * month + 1] && s[10] == months[3 * month + 2]))
		month++;
	int day = gh_two_digits(s + 5), century = gh_two_digits(s + 12), rest = gh_two_digits(s + 14);
	int hour = gh_two_digits(s + 17), minute = gh_two_digits(s + 20), second = gh_two_digits(s + 23);
	if (month == 12 || (day | century | rest | hour | minute | second) < 0) return -1;
	/* Count the days since 1970. Years begin in March here, so that a leap day is the last day. */
	int64_t year = century * 100 + rest - (month < 2);
	int64_t from_march = (month + 10) % 12;
	int64_t days = 365 * year + year / 4 - year / 100 + year / 400 + (153 * from_march + 2) / 5 + day - 1 - 719468;
	return ((days * 24 + hour) * 60 + minute) * 60 + second;
}

/* Converts a Retry-After value to ms, at most a year. The value is seconds, or a date, which counts from the date in
 * the second argument. Returns 0 for other text. gh_response does not need it: the host converts that header. */
static inline int64_t gh_parse_retry_after(const char *value, const char *date) {
	const int64_t year = 365LL * 24 * 3600;
	int64_t seconds = 0;
	size_t i = 0;
	for (; value[i] >= '0' && value[i] <= '9'; i++)
		if (seconds <= year) seconds = seconds * 10 + (value[i] - '0');
	if (i == 0 || value[i]) {
		int64_t until = gh_http_date(value), now = gh_http_date(date);
		seconds = until < 0 || now < 0 || until < now ? 0 : until - now;
	}
	return (seconds < year ? seconds : year) * 1000;
}

/* Converts the result of gh_fetch to an outcome: success below 400, retry-after for 429 and 503 with a Retry-After
 * header, and an unmarked failure for everything else:
 *
 *     gh_outcome o = gh_response(gh_fetch("GET", url, NULL, 0, NULL, 0));
 *     if (gh_failed(o)) return o;
 */
static inline gh_outcome gh_response(int32_t status) {
	if (status < 0) return gh_error(gh_error_name(status));
	if (status < 400) return gh_ok();
	char text[48], wait[24];
	gh_buffer b = {text, 0, sizeof text - 1, false};
	gh_add(&b, "the server answered ");
	gh_add_int(&b, status);
	text[b.len] = 0;
	if ((status == 429 || status == 503) && gh_response_header("Retry-After", wait, sizeof wait) >= 0) {
		/* The host converts this header to whole seconds. */
		return gh_retry_after(text, gh_decimal(wait) * 1000);
	}
	return gh_error(text);
}

/* A message that the host sends if the run succeeds. Fields that you do not need can stay 0. */
typedef struct {
	const char *queue, *job;
	const void *payload;
	size_t payload_len;
	const char *key;  /* the broker drops a second message with the same key */
	int64_t delay_ms; /* the time before the first run */
	const gh_header *headers;
	size_t header_count;
} gh_message;

/* Passes a message to the host. If this run succeeds, the host sends the message before it acknowledges
 * the current one. If the run fails, the message is dropped. Returns 0 or a negative error. */
static inline int32_t gh_send(const gh_message *m) {
	char head[GH_TEXT];
	gh_buffer b = {head, 0, sizeof head, false};
	bool good = gh_one_line(m->queue) && gh_one_line(m->job);
	gh_add(&b, m->queue);
	gh_add(&b, " ");
	gh_add(&b, m->job);
	if (m->key) {
		gh_header key = {"Key", m->key};
		good = gh_add_header(&b, key) && good;
	}
	if (m->delay_ms > 0) {
		gh_add(&b, "\nDelay: ");
		gh_add_int(&b, m->delay_ms);
		gh_add(&b, "ms");
	}
	for (size_t i = 0; i < m->header_count; i++) good = gh_add_header(&b, m->headers[i]) && good;
	if (b.cut) return GH_TOO_LARGE;
	return good ? gh_message_send(head, b.len, m->payload, m->payload_len) : GH_MALFORMED;
}

/* ---- Any call */

/* Starts a call of any capability that the host has, and returns its id or a negative error. Several can run at the
 * same time. abi/ABI.md lists the names, and says what target, body and ms mean for each. */
static inline int32_t gh_start_call(const char *name, const char *target, const void *body, size_t body_len, int64_t ms) {
	return gh_call_start(name, gh_len(name), target, gh_len(target), body, body_len, ms);
}

/* Waits for the answer to a call, and copies what fits. Returns its full size or a negative error. You can read it
 * again, with a larger buffer, until you wait for another call. */
static inline int32_t gh_wait_call(int32_t call, void *dst, size_t size) {
	return call < 0 ? call : gh_call_wait(call, dst, size);
}

/* Starts a call and waits for it:
 *
 *     int32_t n = gh_call("run_progress", "0.5", "half", 4, 0, NULL, 0);
 */
static inline int32_t gh_call(const char *name, const char *target, const void *body, size_t body_len, int64_t ms,
                              void *dst, size_t size) {
	return gh_wait_call(gh_start_call(name, target, body, body_len, ms), dst, size);
}

/* ---- The module's entry */

static inline gh_outcome gh_run(gh_outcome (*handle)(void)) {
	gh_forget();
	gh_outcome o = handle();
	if (gh_failed(o) && gh_text_len) gh_error_write(gh_text_bytes, gh_text_len);
	return o;
}

/* An exit code holds only whole seconds, so delays are rounded up. A delay of more than 194 days becomes a
 * retry. */
static inline uint32_t gh_run_command(gh_outcome (*handle)(void)) {
	gh_outcome o = gh_run(handle);
	uint64_t seconds = ((uint64_t)(o >> 8) + 999) / 1000;
	if (seconds < 1u << 24) return (uint32_t)seconds << 8 | (uint32_t)(o & 0xff);
	gh_wrap(o, "the delay does not fit a command's exit code");
	gh_error_write(gh_text_bytes, gh_text_len);
	return 1;
}

#define GH_HANDLER(handle) \
	__attribute__((export_name("handle"))) gh_outcome gh_export(void) { return gh_run(handle); }

/* Needs WASI. */
__attribute__((import_module("wasi_snapshot_preview1"), import_name("proc_exit"))) extern __attribute__((noreturn)) void gh_exit(uint32_t code);
#define GH_COMMAND(handle) \
	int main(void) { gh_exit(gh_run_command(handle)); }

#ifdef __cplusplus
}
#endif

#endif
