/* The parts of the platform that a module carries compressed: see library.js. runtime.c includes this file. */

#include "zlib.h"

static void *zlib_new(void *opaque, unsigned count, unsigned size) { return js_malloc(ctx, count * size); }
static void zlib_free(void *opaque, void *p) { js_free(ctx, p); }
static unsigned zlib_read(void *opaque, unsigned char **more) { return 0; }
static int zlib_write(void *text, unsigned char *p, unsigned size) { return dbuf_put(text, p, size); }

/* Appends what raw DEFLATE stands for, and a zero byte. inflateBack is half as large as inflate. */
static bool inflate_text(DynBuf *text, const bytes *packed) {
	unsigned char window[1 << MAX_WBITS];
	z_stream z = {.next_in = (uint8_t *)packed->at, .avail_in = packed->len, .zalloc = zlib_new, .zfree = zlib_free};
	if (inflateBackInit(&z, MAX_WBITS, window) != Z_OK) return false;
	int status = inflateBack(&z, zlib_read, NULL, zlib_write, text);
	inflateBackEnd(&z);
	return status == Z_STREAM_END && !dbuf_putc(text, 0);
}

/* unpack(name, section) evaluates a compressed file. */
static JSValue js_unpack(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	const char *name = JS_ToCString(ctx, argv[0]);
	bytes packed = {0};
	DynBuf text;
	js_dbuf_init(ctx, &text);
	JSValue v = JS_EXCEPTION;
	if (name && take(&packed, argv[1])) {
		if (inflate_text(&text, &packed)) v = JS_Eval(ctx, (char *)text.buf, text.size - 1, name, JS_EVAL_TYPE_GLOBAL);
		else if (starved) JS_ThrowOutOfMemory(ctx);
		else JS_ThrowInternalError(ctx, "%s is damaged: build the module again", name);
	}
	dbuf_free(&text);
	drop(&packed);
	JS_FreeCString(ctx, name);
	return v;
}

/* memory(all) returns the size of the instance's memory, or of what the script's values take. */
static JSValue js_memory(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	int64_t all = (int64_t)__builtin_wasm_memory_size(0) << 16;
	return JS_NewInt64(ctx, JS_ToBool(ctx, argv[0]) ? all : rt->malloc_ctx.malloc_state.malloc_size);
}
