/* What the global WebAssembly needs from C: calls in both directions, and memories. abi/INNER.md has the host's side.
 * runtime.c includes this file. */

enum { SLOTS = 20 };
enum { RETURNED, TRAPPED, THREW };

/* An instance is an array with these entries. INNER_HOLDER is an array that begins with the memory's current buffer. */
enum { INNER_MODULE, INNER_GLOBALS, INNER_HOLDER, INNER_BACKS, INNER_TYPES, INNER_TRAP };

/* One call of an inner module. The host sees all fields but the last. */
typedef struct {
	uint8_t *memory;
	uint32_t memory_size;
	uint8_t *globals;
	uint32_t globals_size;
	uint64_t slots[SLOTS];
	JSValueConst instance;
} inner_frame;

/* An externref is a position in this list, plus 1. It lasts as long as its call: tables hold the values themselves. */
static JSValue *handles;
static int handles_used, handles_size;

static JSValueConst inner_item(JSValueConst array, uint32_t i) {
	JSValue *values;
	uint32_t n;
	return js_get_fast_array(ctx, array, &values, &n) && i < n ? values[i] : JS_UNDEFINED;
}

static uint8_t *buffer_data(JSValueConst buffer, uint32_t *size) {
	JSArrayBuffer *b = JS_GetOpaque(buffer, JS_CLASS_ARRAY_BUFFER);
	*size = b ? b->byte_length : 0;
	return b ? b->data : NULL;
}

static void locate_state(inner_frame *f) {
	f->memory = buffer_data(inner_item(inner_item(f->instance, INNER_HOLDER), 0), &f->memory_size);
	f->globals = buffer_data(inner_item(f->instance, INNER_GLOBALS), &f->globals_size);
}

/* A type has a letter for each parameter, a colon, and a letter for each result. */
static const char *type_text(JSValueConst v) { return (const char *)JS_VALUE_GET_STRING(v)->u.str8; }

static bool to_slot(uint64_t *slot, char type, JSValueConst v) {
	int32_t i;
	double d;
	*slot = 0;
	switch (type) {
	case 'i':
		if (JS_ToInt32(ctx, &i, v)) return false;
		*slot = (uint32_t)i;
		return true;
	case 'I': return !JS_ToBigInt64(ctx, (int64_t *)slot, v);
	case 'f':
	case 'F':
		if (JS_ToFloat64(ctx, &d, v)) return false;
		if (type == 'f') memcpy(slot, &(float){d}, sizeof(float));
		else memcpy(slot, &d, sizeof d);
		return true;
	}
	if (JS_IsNull(v)) return true;
	if (js_resize_array(ctx, (void **)&handles, sizeof *handles, &handles_size, handles_used + 1)) return false;
	handles[handles_used++] = JS_DupValue(ctx, v);
	*slot = handles_used;
	return true;
}

static JSValue from_slot(uint64_t slot, char type) {
	union {
		uint64_t bits;
		float f;
		double d;
	} u = {slot};
	switch (type) {
	case 'i': return JS_NewInt32(ctx, (int32_t)slot);
	case 'I': return JS_NewBigInt64(ctx, (int64_t)slot);
	case 'f': return JS_NewFloat64(ctx, u.f);
	case 'F': return JS_NewFloat64(ctx, u.d);
	}
	return slot && slot <= handles_used ? JS_DupValue(ctx, handles[slot - 1]) : JS_NULL;
}

/* Converts n slots. The caller must free the values, also after a failure. */
static bool from_slots(JSValue *values, const uint64_t *slots, const char *types, int n) {
	bool ok = true;
	for (int i = 0; i < n; i++) {
		values[i] = from_slot(slots[i], types[i]);
		ok = ok && !JS_IsException(values[i]);
	}
	return ok;
}

static JSValue from_results(const inner_frame *f, const char *types) {
	int n = strlen(types);
	if (n < 2) return n ? from_slot(f->slots[0], *types) : JS_UNDEFINED;
	JSValue values[SLOTS];
	JSValue list = from_slots(values, f->slots, types, n) ? js_create_array(ctx, n, values) : JS_EXCEPTION;
	while (n) JS_FreeValue(ctx, values[--n]);
	return list;
}

static JSValue run_frame(inner_frame *f, const char *results) {
	locate_state(f);
	int module = JS_VALUE_GET_INT(inner_item(f->instance, INNER_MODULE));
	switch (gh_call_start("inner", 5, NULL, 0, f, offsetof(inner_frame, instance), module)) {
	case RETURNED: return from_results(f, results);
	case THREW: return JS_EXCEPTION;
	case TRAPPED: {
		JSValue text = JS_NewString(ctx, (char *)f->slots);
		if (JS_IsException(text)) return text;
		JSValue v = JS_Call(ctx, inner_item(f->instance, INNER_TRAP), JS_UNDEFINED, 1, &text);
		JS_FreeValue(ctx, text);
		return v;
	}
	}
	return JS_ThrowInternalError(ctx, "the host has refused a call of WebAssembly");
}

/* data has the arguments of innerFunction. */
static JSValue call_inner(JSContext *c, JSValueConst self, int argc, JSValueConst *argv, int magic, JSValue *data) {
	if (js_check_stack_overflow(rt, sizeof(inner_frame))) return JS_ThrowStackOverflow(ctx);
	inner_frame f;
	f.instance = data[0];
	f.slots[0] = JS_VALUE_GET_INT(data[2]);
	f.slots[SLOTS - 1] = JS_VALUE_GET_INT(data[3]);
	const char *type = type_text(data[1]);
	int mark = handles_used;
	bool ok = true;
	for (int i = 0; ok && *type != ':'; i++) ok = to_slot(&f.slots[i + 1], *type++, i < argc ? argv[i] : JS_UNDEFINED);
	JSValue v = ok ? run_frame(&f, type + 1) : JS_EXCEPTION;
	while (handles_used > mark) JS_FreeValue(ctx, handles[--handles_used]);
	return v;
}

/* The inner module calls the script. After an exception the host unwinds it, and the exception stays pending. */
__attribute__((export_name("guesthand_inner_back"))) int32_t inner_back(inner_frame *f) {
	uint32_t which = (uint32_t)f->slots[0];
	const char *type = type_text(inner_item(inner_item(f->instance, INNER_TYPES), which));
	int n = strchr(type, ':') - type;
	const char *results = type + n + 1;
	JSValue args[SLOTS], v = JS_EXCEPTION;
	if (from_slots(args, f->slots + 1, type, n))
		v = JS_Call(ctx, inner_item(inner_item(f->instance, INNER_BACKS), which), JS_UNDEFINED, n, args);
	while (n) JS_FreeValue(ctx, args[--n]);
	bool ok = !JS_IsException(v);
	for (int i = 0; ok && results[i]; i++) ok = to_slot(&f->slots[i], results[i], results[1] ? inner_item(v, i) : v);
	JS_FreeValue(ctx, v);
	locate_state(f);
	return ok ? RETURNED : THREW;
}

/* innerFunction(instance, type, door, entry of the table) */
static JSValue js_inner_function(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	return JS_NewCFunctionData(ctx, call_inner, strcspn(type_text(argv[1]), ":"), 0, 4, argv);
}

static int64_t guest_size(void) { return (int64_t)__builtin_wasm_memory_size(0) << 16; }

/* Makes room for size bytes, and for some growth if the limit allows that: a memory that moves exists twice. */
static uint8_t *widen(uint8_t *p, size_t had, size_t size) {
	int64_t left = memory_limit - guest_size() - (size - had) - (1 << 20);
	size += 1 + max_int64(0, min_int64(left / 2, min_int64(size / 4, 4 << 20)));
	if (p) { /* realloc extends the last block only into memory that malloc has already */
		void *volatile room = malloc(size - had + (1 << 16));
		free(room);
	}
	return js_realloc_rt(rt, p, size);
}

/* innerMemory(old, size) returns a buffer that begins with the bytes of old, and detaches that. It returns undefined if
 * there is no memory. */
static JSValue js_inner_memory(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	uint32_t had, size;
	if (JS_ToUint32(ctx, &size, argv[1])) return JS_EXCEPTION;
	uint8_t *old = buffer_data(argv[0], &had), *p = old;
	js_trigger_gc(rt, size - had); /* instances are often garbage with cycles */
	JSValue buffer = JS_NewArrayBuffer(ctx, NULL, 0, free_buffer, rt, FALSE); /* with an opaque value, transfer refuses it */
	if (JS_IsException(buffer)) return buffer;
	int64_t untouched = old ? INT64_MAX : guest_size();
	size_t room = js_malloc_usable_size_rt(rt, old);
	if (!old || size > room) {
		p = widen(old, room, size);
		if (!p) {
			JS_FreeValue(ctx, buffer);
			return JS_UNDEFINED;
		}
	}
	/* Pages that are new to the guest hold zeros, and cost nothing until they are written. */
	uintptr_t from = (uintptr_t)p + had, to = min_int64((uintptr_t)p + size, untouched);
	if (to > from) __builtin_memset((void *)from, 0, to - from);
	if (old) {
		((JSArrayBuffer *)JS_GetOpaque(argv[0], JS_CLASS_ARRAY_BUFFER))->free_func = NULL;
		JS_DetachArrayBuffer(ctx, argv[0]);
	}
	JSArrayBuffer *made = JS_GetOpaque(buffer, JS_CLASS_ARRAY_BUFFER);
	made->data = p;
	made->byte_length = size;
	return buffer;
}
