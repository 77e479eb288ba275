/* UTF-8 and hex for Buffer and for guesthand.sql. A loop in JavaScript takes a hundred times as long. runtime.c includes
 * this file. */

/* Narrows bytes to the range between two arguments, which must lie inside them. */
static bool take_range(bytes *b, JSValueConst view, JSValueConst from, JSValueConst to) {
	int64_t start, end;
	/* The numbers come first, because converting them can run a script, which could detach the view. */
	if (JS_ToInt64(ctx, &start, from) || JS_ToInt64(ctx, &end, to)) return false;
	if (JS_IsString(view)) return JS_ThrowTypeError(ctx, "a string is not bytes"), false;
	if (!take(b, view)) return false;
	if (start < 0 || start > end || end > (int64_t)b->len) return JS_ThrowRangeError(ctx, "Index out of range"), false;
	b->at += start;
	b->len = (size_t)(end - start);
	return true;
}

static bool is_utf8(const bytes *b) {
	for (const uint8_t *p = b->at + count_ascii(b->at, b->len), *end = b->at + b->len; p < end;) {
		int c = *p < 0x80 ? *p++ : unicode_from_utf8(p, (int)(end - p), &p);
		if (c < 0 || c > 0x10ffff || is_surrogate(c)) return false;
	}
	return true;
}

/* readText(view, start, end) returns a string, or undefined if the bytes are not valid UTF-8. */
static JSValue js_read_text(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	bytes b;
	if (!take_range(&b, argv[0], argv[1], argv[2])) return JS_EXCEPTION;
	return is_utf8(&b) ? JS_NewStringLen(ctx, (const char *)b.at, b.len) : JS_UNDEFINED;
}

/* textSize(text) returns the number of its bytes in UTF-8. */
static JSValue js_text_size(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	bytes b;
	if (!take(&b, argv[0])) return JS_EXCEPTION;
	drop(&b);
	return JS_NewInt64(ctx, b.len);
}

/* writeText(view, start, end, text) writes as many whole characters as fit, and returns the number of their bytes. */
static JSValue js_write_text(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	bytes room, text;
	if (!JS_IsString(argv[3])) return JS_ThrowTypeError(ctx, "argument must be a string");
	if (!take_range(&room, argv[0], argv[1], argv[2]) || !take(&text, argv[3])) return JS_EXCEPTION;
	size_t n = text.len < room.len ? text.len : room.len;
	while (n > 0 && n < text.len && (text.at[n] & 0xc0) == 0x80) n--;
	uint8_t *out = memcpy((uint8_t *)room.at, text.at, n);
	drop(&text);
	/* QuickJS encodes half a surrogate pair like a character. The replacement character has the same size. */
	for (uint8_t *p = out; (p = memchr(p, 0xed, out + n - p)); p += 3)
		if (p[1] >= 0xa0) memcpy(p, "\xef\xbf\xbd", 3);
	return JS_NewInt64(ctx, n);
}

/* toHex(view, start, end) returns two digits for each byte. */
static JSValue js_to_hex(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	bytes b;
	if (!take_range(&b, argv[0], argv[1], argv[2])) return JS_EXCEPTION;
	char *text = js_malloc(ctx, 2 * b.len + 1);
	if (!text) return JS_EXCEPTION;
	for (size_t i = 0; i < 2 * b.len; i++) text[i] = "0123456789abcdef"[i % 2 ? b.at[i / 2] & 15 : b.at[i / 2] >> 4];
	JSValue v = JS_NewStringLen(ctx, text, 2 * b.len);
	js_free(ctx, text);
	return v;
}

/* fromHex(text) returns an ArrayBuffer. It ends before the first pair that is not two digits. */
static JSValue js_from_hex(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	bytes b;
	if (!take(&b, argv[0])) return JS_EXCEPTION;
	uint8_t *data = js_malloc(ctx, b.len / 2 + 1);
	size_t n = 0;
	for (; data && n < b.len / 2; n++) {
		int high = from_hex(b.at[2 * n]), low = from_hex(b.at[2 * n + 1]);
		if (high < 0 || low < 0) break;
		data[n] = (uint8_t)(high << 4 | low);
	}
	drop(&b);
	return data ? JS_NewArrayBuffer(ctx, data, n, free_buffer, NULL, FALSE) : JS_EXCEPTION;
}
