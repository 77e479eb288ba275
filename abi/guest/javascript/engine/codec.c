/* Hashes, random numbers and base64 for the SDK. runtime.c includes this file. */
#include <md5.h>
#include <sha1.h>
#include <sha2.h>

typedef union {
	MD5_CTX md5;
	SHA1_CTX sha1;
	SHA2_CTX sha2;
} hash_state;

static const struct hash {
	const char *name;
	size_t size, block; /* of the digest, and of what it reads at once */
	void (*init)(hash_state *), (*update)(hash_state *, const uint8_t *, size_t), (*final)(uint8_t *, hash_state *);
} hashes[] = {
#define HASH(name, size, block, fn) {name, size, block, (void *)fn##Init, (void *)fn##Update, (void *)fn##Final}
	HASH("md5", 16, 64, MD5), HASH("sha1", 20, 64, SHA1), HASH("sha256", 32, 64, SHA256),
	HASH("sha384", 48, 128, SHA384), HASH("sha512", 64, 128, SHA512),
};

static void hash_of(const struct hash *h, uint8_t *digest, const bytes *first, const bytes *second) {
	hash_state state;
	h->init(&state);
	h->update(&state, first->at, first->len);
	h->update(&state, second->at, second->len);
	h->final(digest, &state);
}

/* RFC 2104 */
static void hmac(const struct hash *h, uint8_t *digest, const bytes *key, const bytes *data) {
	uint8_t pad[128] = {0}, inner[64];
	if (key->len > h->block) hash_of(h, pad, key, &(bytes){0});
	else if (key->len) memcpy(pad, key->at, key->len);
	for (size_t i = 0; i < h->block; i++) pad[i] ^= 0x36;
	hash_of(h, inner, &(bytes){pad, h->block}, data);
	for (size_t i = 0; i < h->block; i++) pad[i] ^= 0x36 ^ 0x5c;
	hash_of(h, digest, &(bytes){pad, h->block}, &(bytes){inner, h->size});
}

/* digest(hash, data, key) returns an ArrayBuffer. Without a key it is a hash, with one an HMAC. */
static JSValue js_digest(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	const char *name = JS_ToCString(ctx, argv[0]);
	if (!name) return JS_EXCEPTION;
	const struct hash *h = NULL;
	for (size_t i = 0; i < countof(hashes); i++)
		if (!strcmp(hashes[i].name, name)) h = &hashes[i];
	JSValue v = h ? JS_UNDEFINED : JS_ThrowRangeError(ctx, "unknown hash %s", name);
	JS_FreeCString(ctx, name);
	bytes data = {0}, key = {0};
	if (!h || !take(&data, argv[1])) return JS_IsException(v) ? v : JS_EXCEPTION;
	bool keyed = argc > 2 && !JS_IsUndefined(argv[2]);
	v = JS_EXCEPTION;
	if (!keyed || take(&key, argv[2])) {
		uint8_t digest[64];
		if (keyed) hmac(h, digest, &key, &data);
		else hash_of(h, digest, &data, &key);
		v = JS_NewArrayBufferCopy(ctx, digest, h->size);
	}
	drop(&data);
	drop(&key);
	return v;
}

/* random(view) fills a Uint8Array. */
static JSValue js_random(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	bytes b;
	if (!take(&b, argv[0])) return JS_EXCEPTION;
	for (size_t at = 0; at < b.len; at += 256)
		if (getentropy((uint8_t *)b.at + at, b.len - at < 256 ? b.len - at : 256))
			return JS_ThrowInternalError(ctx, "no random numbers");
	return JS_UNDEFINED;
}

static const char base64_digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/* toBase64(bytes) returns text with padding. */
static JSValue js_to_base64(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	bytes b;
	if (!take(&b, argv[0])) return JS_EXCEPTION;
	char *text = js_malloc(ctx, (b.len + 2) / 3 * 4 + 1), *out = text;
	for (size_t i = 0; text && i < b.len; i += 3) {
		size_t rest = b.len - i;
		uint32_t n = (uint32_t)b.at[i] << 16 | (rest > 1 ? b.at[i + 1] << 8 : 0) | (rest > 2 ? b.at[i + 2] : 0);
		*out++ = base64_digits[n >> 18];
		*out++ = base64_digits[n >> 12 & 63];
		*out++ = rest > 1 ? base64_digits[n >> 6 & 63] : '=';
		*out++ = rest > 2 ? base64_digits[n & 63] : '=';
	}
	drop(&b);
	if (!text) return JS_EXCEPTION;
	JSValue v = JS_NewStringLen(ctx, text, out - text);
	js_free(ctx, text);
	return v;
}

/* fromBase64(text) returns an ArrayBuffer. It ends at the first padding, and skips other characters. */
static JSValue js_from_base64(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	bytes b;
	if (!take(&b, argv[0])) return JS_EXCEPTION;
	uint8_t *data = js_malloc(ctx, b.len / 4 * 3 + 3), *out = data;
	uint32_t n = 0;
	int bits = 0;
	for (size_t i = 0; data && i < b.len && b.at[i] != '='; i++) {
		const char *digit = b.at[i] ? strchr(base64_digits, b.at[i]) : NULL;
		if (!digit) continue;
		n = n << 6 | (uint32_t)(digit - base64_digits);
		bits += 6;
		if (bits >= 8) *out++ = (uint8_t)(n >> (bits -= 8));
	}
	drop(&b);
	return data ? JS_NewArrayBuffer(ctx, data, out - data, free_buffer, NULL, FALSE) : JS_EXCEPTION;
}

/* now() returns milliseconds of a clock that is never set back. */
static JSValue js_now(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return JS_NewFloat64(ctx, (double)t.tv_sec * 1e3 + (double)t.tv_nsec / 1e6);
}

/* httpCancel(id) ends a request that has no response yet. */
static JSValue js_http_cancel(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	int32_t id;
	if (JS_ToInt32(ctx, &id, argv[0])) return JS_EXCEPTION;
	close(id);
	return JS_UNDEFINED;
}
