/* The methods of Buffer that parsers call for every few bytes. Each handles the usual arguments, and passes all others
 * to the method in JavaScript, which also has the errors. runtime.c includes this file. */

#define UNUSUAL JS_UNINITIALIZED

/* A method is one of these, plus the form and the size of an integer. stdlib/src/shortcuts.cjs has the same numbers. */
enum { READ_INTEGER, WRITE_INTEGER, COPY, INDEX_OF, TO_STRING };
enum { METHOD_MASK = 7, IS_SIGNED = 8, IS_BIG_ENDIAN = 16, SIZE_UNIT = 32 };

static bool take_array(bytes *b, JSValueConst v) {
	if (JS_GetClassID(v) != JS_CLASS_UINT8_ARRAY) return false;
	*b = (bytes){JS_VALUE_GET_OBJ(v)->u.array.u.uint8_ptr, JS_VALUE_GET_OBJ(v)->u.array.count};
	return true;
}

/* Narrows bytes to the range between two optional integers, if they lie inside. */
static bool narrow(bytes *b, JSValueConst from, JSValueConst to) {
	if (JS_IsUndefined(from)) from = JS_NewInt32(ctx, 0);
	if (JS_IsUndefined(to)) to = JS_NewInt32(ctx, b->len);
	uint32_t start = JS_VALUE_GET_INT(from), end = JS_VALUE_GET_INT(to);
	if (!JS_VALUE_IS_BOTH_INT(from, to) || start > end || end > b->len) return false;
	b->at += start;
	b->len = end - start;
	return true;
}

static JSValue read_integer(bytes b, JSValueConst offset, int form) {
	int size = form / SIZE_UNIT, unused = 32 - 8 * size;
	if (!narrow(&b, offset, JS_UNDEFINED) || b.len < size) return UNUSUAL;
	uint32_t n = 0;
	for (int i = 0; i < size; i++) n = n << 8 | b.at[form & IS_BIG_ENDIAN ? i : size - 1 - i];
	return form & IS_SIGNED ? JS_NewInt32(ctx, (int32_t)(n << unused) >> unused) : JS_NewUint32(ctx, n);
}

static JSValue write_integer(bytes whole, JSValueConst value, JSValueConst offset, int form) {
	bytes b = whole;
	int size = form / SIZE_UNIT;
	int64_t n = JS_VALUE_GET_INT(value), count = 1LL << 8 * size, least = form & IS_SIGNED ? -count / 2 : 0;
	if (JS_VALUE_GET_TAG(value) != JS_TAG_INT || n < least || n >= least + count) return UNUSUAL;
	if (!narrow(&b, offset, JS_UNDEFINED) || b.len < size) return UNUSUAL;
	for (int i = 0; i < size; i++) ((uint8_t *)b.at)[form & IS_BIG_ENDIAN ? size - 1 - i : i] = n >> 8 * i;
	return JS_NewInt32(ctx, b.at - whole.at + size);
}

static JSValue copy_bytes(bytes source, JSValueConst *argv) {
	bytes target;
	if (!take_array(&target, argv[0]) || !narrow(&target, argv[1], JS_UNDEFINED)) return UNUSUAL;
	if (!narrow(&source, argv[2], argv[3])) return UNUSUAL;
	size_t n = min_uint32(source.len, target.len);
	memmove((uint8_t *)target.at, source.at, n);
	return JS_NewInt32(ctx, n);
}

static bool take_ascii(bytes *b, JSValueConst v) {
	if (JS_VALUE_GET_TAG(v) != JS_TAG_STRING || JS_VALUE_GET_STRING(v)->is_wide_char) return false;
	*b = (bytes){JS_VALUE_GET_STRING(v)->u.str8, JS_VALUE_GET_STRING(v)->len};
	return count_ascii(b->at, b->len) == b->len;
}

static bool means_utf8(JSValueConst encoding) {
	bytes name;
	if (!take_ascii(&name, encoding)) return JS_IsUndefined(encoding);
	return (name.len == 4 && !memcmp(name.at, "utf8", 4)) || (name.len == 5 && !memcmp(name.at, "utf-8", 5));
}

static JSValue index_of(bytes whole, JSValueConst *argv) {
	uint8_t byte = JS_VALUE_GET_INT(argv[0]);
	bytes b = whole, sought = {&byte, 1};
	if (JS_VALUE_GET_TAG(argv[0]) != JS_TAG_INT && !take_array(&sought, argv[0]) && !take_ascii(&sought, argv[0])) return UNUSUAL;
	if (!narrow(&b, argv[1], JS_UNDEFINED) || !means_utf8(argv[2])) return UNUSUAL;
	const uint8_t *found = memmem(b.at, b.len, sought.at, sought.len);
	return JS_NewInt32(ctx, found ? found - whole.at : -1);
}

static JSValue to_string(bytes b, JSValueConst *argv) {
	if (!means_utf8(argv[0]) || !narrow(&b, argv[1], argv[2]) || !is_utf8(&b)) return UNUSUAL;
	return JS_NewStringLen(ctx, (const char *)b.at, b.len);
}

static JSValue try_shortcut(int method, JSValueConst self, JSValueConst *argv) {
	bytes b;
	if (!take_array(&b, self)) return UNUSUAL;
	switch (method & METHOD_MASK) {
	case READ_INTEGER: return read_integer(b, argv[0], method);
	case WRITE_INTEGER: return write_integer(b, argv[0], argv[1], method);
	case COPY: return copy_bytes(b, argv);
	case INDEX_OF: return index_of(b, argv);
	default: return to_string(b, argv);
	}
}

static JSValue call_shortcut(JSContext *c, JSValueConst self, int argc, JSValueConst *argv, int method, JSValue *general) {
	JSValue v = try_shortcut(method, self, argv);
	return JS_IsUninitialized(v) ? JS_Call(ctx, *general, self, argc, argv) : v;
}

/* shortcut(method, general) returns a method for Buffer. QuickJS fills its arguments up to four. */
static JSValue js_shortcut(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	return JS_NewCFunctionData(ctx, call_shortcut, 4, JS_VALUE_GET_INT(argv[0]), 1, argv + 1);
}
