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

enum { LAST_GROUP = 10, BEFORE_MATCH, AFTER_MATCH, AROUND_MATCH };

static void note_match(JSValueConst text, uint8_t **capture, int count) {
	const JSString *s = JS_VALUE_GET_STRING(text);
	set_value(ctx, &rt->matched, JS_DupValue(ctx, text));
	memset(rt->match, 0, sizeof rt->match);
	for (int i = 0; i < count; i++) {
		int *place = &rt->match[2 * min_int(i, LAST_GROUP)];
		bool took_part = capture[2 * i] && capture[2 * i + 1];
		for (int k = 0; k < 2; k++) place[k] = took_part ? (capture[2 * i + k] - s->u.str8) >> s->is_wide_char : 0;
		if (i) memmove(&rt->match[2 * LAST_GROUP], place, 2 * sizeof *place);
	}
}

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
	MATCH("$'", AFTER_MATCH), MATCH("rightContext", AFTER_MATCH), MATCH("$+", LAST_GROUP), MATCH("lastParen", LAST_GROUP),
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

/* Returns the name of the property that the running script calls with argv, or JS_ATOM_NULL. It reads the bytecode, so
 * calls that succeed pay nothing. It gives up if the arguments have a branch. */
static JSAtom called_property(const JSValue *argv, int *argc) {
	JSStackFrame *frame = rt->current_stack_frame;
	JSFunctionBytecode *b = frame ? JS_GetFunctionBytecode(frame->cur_func) : NULL;
	if (!b || argv < frame->var_buf || argv > frame->var_buf + b->var_count + b->stack_size) return JS_ATOM_NULL;
	const uint8_t *call = frame->cur_pc - 3, *end = b->byte_code_buf + b->byte_code_len;
	if (call < b->byte_code_buf || call >= end || (*call != OP_call_method && *call != OP_tail_call_method)) return JS_ATOM_NULL;
	*argc = get_u16(call + 1);
	for (const uint8_t *read = b->byte_code_buf; read < call; read += short_opcode_info(*read).size) {
		if (*read != OP_get_field2) continue;
		int above = 0; /* values on the stack above the property's */
		const uint8_t *pc = read + short_opcode_info(*read).size;
		for (; pc < call; pc += short_opcode_info(*pc).size) {
			const JSOpCode *op = &short_opcode_info(*pc);
			above -= op->n_pop;
			if (op->fmt == OP_FMT_npop || op->fmt == OP_FMT_npop_u16) above -= get_u16(pc + 1);
			if (op->fmt == OP_FMT_npopx) above -= *pc - OP_call0;
			if (above < 0 || op->fmt == OP_FMT_label || op->fmt == OP_FMT_label8 || op->fmt == OP_FMT_label16) break;
			above += op->n_push;
		}
		if (pc == call && above == *argc) return get_u32(read + 1);
	}
	return JS_ATOM_NULL;
}

static JSValue throw_not_a_function(JSValueConst callee, JSValueConst self, const JSValue *argv) {
	if (JS_IsUndefined(callee) && !JS_IsUndefined(self) && rt->missing && rt->missing_at + 2 == argv)
		return JS_ThrowTypeErrorAtom(ctx, "%s is not a function", rt->missing);
	int argc;
	JSAtom name = called_property(argv, &argc);
	if (!name) return JS_ThrowTypeError(ctx, "not a function");
	if (argc || JS_IsUndefined(callee) || JS_IsNull(callee)) return JS_ThrowTypeErrorAtom(ctx, "%s is not a function", name);
	return JS_ThrowTypeErrorAtom(ctx, "%s is not a function, but a property: use it without ()", name);
}

/* ---- process.exit. exit.patch has the hooks. */

/* makeFinal(error) keeps a script from catching an error. */
static JSValue js_make_final(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	if (JS_IsObject(argv[0])) JS_VALUE_GET_OBJ(argv[0])->is_final = true;
	return JS_UNDEFINED;
}

static bool is_final(JSValueConst error) { return JS_IsObject(error) && JS_VALUE_GET_OBJ(error)->is_final; }

/* The runtime's own files must catch a final error, because the instance has more to do. */
static bool is_of_runtime(const JSFunctionBytecode *b) {
	char name[ATOM_GET_STR_BUF_SIZE];
	return b->has_debug && strstart(JS_AtomGetStr(ctx, name, sizeof name, b->debug.filename), "guesthand:", NULL);
}

/* Reports whether a callback of a promise is left out. The engine's own ones only pass the error on, as to an await. */
static bool misses_exit(JSValueConst handler, JSValueConst error) {
	return is_final(error) && (JS_GetFunctionBytecode(handler) || JS_GetClassID(handler) == JS_CLASS_BOUND_FUNCTION);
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
