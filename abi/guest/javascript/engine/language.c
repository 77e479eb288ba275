/* Where scripts for Node expect more of the language than QuickJS does. quickjs.patch calls these functions. runtime.c
 * includes this file. */

/* ---- A value that follows await and then, for AsyncLocalStorage. It is 0 at first. */

static JSValue js_context(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	return JS_DupValue(ctx, rt->async_context);
}

static JSValue js_set_context(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	set_value(ctx, &rt->async_context, JS_DupValue(ctx, argv[0]));
	return JS_UNDEFINED;
}

/* ---- util.types.isProxy */

static JSValue js_is_proxy(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	return JS_NewBool(ctx, JS_GetClassID(argv[0]) == JS_CLASS_PROXY);
}

/* ---- Hidden values: see hidden.patch */

static JSValue js_hide(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	JS_SetIsHTMLDDA(ctx, argv[0]);
	return JS_DupValue(ctx, argv[0]);
}

/* ---- RegExp.$1 and the like */

static void note_match(JSValueConst text, uint8_t **capture, int count) {
	const JSString *s = JS_VALUE_GET_STRING(text);
	set_value(ctx, &rt->matched, JS_DupValue(ctx, text));
	for (int i = 0; i < (int)countof(rt->match); i++)
		rt->match[i] = i < 2 * count && capture[i] && capture[i ^ 1] ? (capture[i] - s->u.str8) >> s->is_wide_char : 0;
}

enum { BEFORE_MATCH = 10, AFTER_MATCH, AROUND_MATCH };

static JSValue get_match(JSContext *c, JSValueConst self, int part) {
	if (!JS_IsString(rt->matched)) return JS_NewString(ctx, "");
	JSString *s = JS_VALUE_GET_STRING(rt->matched);
	if (part < BEFORE_MATCH) return js_sub_string(ctx, s, rt->match[2 * part], rt->match[2 * part + 1]);
	return js_sub_string(ctx, s, part == AFTER_MATCH ? rt->match[1] : 0, part == BEFORE_MATCH ? rt->match[0] : s->len);
}

#define MATCH(name, part) JS_CGETSET_MAGIC_DEF(name, get_match, NULL, part)
static const JSCFunctionListEntry match_properties[] = {
	MATCH("$1", 1), MATCH("$2", 2), MATCH("$3", 3), MATCH("$4", 4), MATCH("$5", 5), MATCH("$6", 6), MATCH("$7", 7),
	MATCH("$8", 8), MATCH("$9", 9), MATCH("$&", 0), MATCH("lastMatch", 0), MATCH("$_", AROUND_MATCH),
	MATCH("input", AROUND_MATCH), MATCH("$`", BEFORE_MATCH), MATCH("leftContext", BEFORE_MATCH),
	MATCH("$'", AFTER_MATCH), MATCH("rightContext", AFTER_MATCH),
};

/* ---- Errors */

/* Returns a property as text, or NULL. It calls no getter, because an exception may be on its way. */
static const char *plain_text(JSValueConst object, JSAtom name) {
	for (JSObject *p = JS_IsObject(object) ? JS_VALUE_GET_OBJ(object) : NULL; p; p = p->shape->proto) {
		JSProperty *found;
		JSShapeProperty *shape = find_own_property(&found, p, name);
		if (shape && !(shape->flags & JS_PROP_TMASK))
			return JS_IsString(found->u.value) ? JS_ToCString(ctx, found->u.value) : NULL;
	}
	return NULL;
}

/* A stack begins with the error's name and message. Many loggers print only the stack. */
static void begin_stack(DynBuf *stack, JSValueConst error) {
	const char *name = plain_text(error, JS_ATOM_name), *message = plain_text(error, JS_ATOM_message);
	dbuf_printf(stack, "%s%s%s\n", name ? name : "Error", message && *message ? ": " : "", message ? message : "");
	JS_FreeCString(ctx, name);
	JS_FreeCString(ctx, message);
}

/* Remembers a method that does not exist, and the place of its object on the stack, until the script calls it. */
static void note_missing(JSAtom name, const JSValue *object) {
	JS_FreeAtom(ctx, rt->missing);
	rt->missing = JS_DupAtom(ctx, name);
	rt->missing_at = object;
}

static JSValue throw_not_a_function(JSValueConst callee, JSValueConst self, const JSValue *argv) {
	if (!JS_IsUndefined(callee) || JS_IsUndefined(self) || !rt->missing || rt->missing_at + 2 != argv)
		return JS_ThrowTypeError(ctx, "not a function");
	return JS_ThrowTypeErrorAtom(ctx, "%s is not a function", rt->missing);
}

/* ---- Local time */

static JSValue zone; /* a function of the library, unless local time is UTC */

static JSValue js_set_zone(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	set_value(ctx, &zone, JS_DupValue(ctx, argv[0]));
	return JS_UNDEFINED;
}

/* Returns how many minutes the zone is behind UTC, at an instant or at a local time. */
static int zone_offset(int64_t time, bool local) {
	if (!JS_IsFunction(ctx, zone)) return 0;
	JSValue v = JS_Call(ctx, zone, JS_UNDEFINED, 2, (JSValueConst[]){JS_NewInt64(ctx, time), JS_NewBool(ctx, local)});
	int32_t minutes;
	if (JS_ToInt32Free(ctx, &minutes, v)) __builtin_trap(); /* out of memory or stack, and Date cannot throw here */
	return minutes;
}

/* ---- BigInt.asUintN. The one of QuickJS returns negative numbers. */

static JSValue as_unsigned(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	uint64_t bits;
	if (JS_ToIndex(ctx, &bits, argv[0])) return JS_EXCEPTION;
	JSValue v = js_bigint_asUintN(ctx, self, 2, (JSValueConst[]){JS_NewInt64(ctx, bits), argv[1]}, true);
	if (JS_IsException(v)) return v;
	bool small = JS_VALUE_GET_TAG(v) == JS_TAG_SHORT_BIG_INT;
	if (small ? JS_VALUE_GET_SHORT_BIG_INT(v) >= 0 : !js_bigint_sign(JS_VALUE_GET_PTR(v))) return v;
	JSValue stack[] = {v, JS_NewBigInt64(ctx, 1), JS_NewBigUint64(ctx, bits)}; /* v + (1n << bits) */
	if (js_binary_logic_slow(ctx, stack + 3, OP_shl)) {
		JS_FreeValue(ctx, v);
		return JS_EXCEPTION;
	}
	return js_add_slow(ctx, stack + 2) ? JS_EXCEPTION : stack[0];
}

/* ---- The text of functions. QuickJS would copy it for each function, and again for each function around that. */

static const char *script_text; /* never freed */
static size_t script_size;

static bool in_script(const char *p) { return (uintptr_t)p - (uintptr_t)script_text < script_size; }

static char *keep_source(const char *p, size_t size) { return in_script(p) ? (char *)p : js_strndup(ctx, p, size); }

static void drop_source(char *p) {
	if (!in_script(p)) js_free(ctx, p);
}
