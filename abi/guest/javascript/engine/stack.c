/* The calls in progress, for `guesthand profile` and for timeouts. ABI.md has the format. runtime.c includes this file.
 *
 * The host asks in the middle of any function. So nothing here allocates, or writes to an object. */

enum { MAX_FRAMES = 512 };

static char stack_text[1 << 16];
static size_t stack_used;

static void stack_put(unsigned byte) {
	if (stack_used < sizeof stack_text - 1) stack_text[stack_used++] = (char)byte;
}

static void stack_put_number(unsigned n) {
	if (n >= 10) stack_put_number(n / 10);
	stack_put('0' + n % 10);
}

static void stack_put_name(JSObject *function) {
	JSProperty *name;
	JSShapeProperty *shape = find_own_property(&name, function, JS_ATOM_name);
	if (!shape || shape->flags & JS_PROP_TMASK || JS_VALUE_GET_TAG(name->u.value) != JS_TAG_STRING) return;
	const JSString *s = JS_VALUE_GET_STRING(name->u.value);
	for (int i = 0; i < (int)s->len;) {
		uint8_t encoded[UTF8_CHAR_LEN_MAX];
		int size = unicode_to_utf8(encoded, max_int(string_getc(s, &i), ' '));
		for (int k = 0; k < size; k++) stack_put(encoded[k]);
	}
}

static void stack_put_place(JSFunctionBytecode *code, const uint8_t *pc) {
	char buffer[256];
	const char *compiled = JS_AtomGetStr(ctx, buffer, sizeof buffer, code->debug.filename);
	uint32_t offset = (uintptr_t)pc - (uintptr_t)code->byte_code_buf - 1;
	if (offset >= (uint32_t)code->byte_code_len) offset = -1; /* QuickJS notes the pc only before a call */
	int column, first = find_line_num(ctx, code, -1, &column), line = find_line_num(ctx, code, offset, &column);
	const char *home = locate(compiled, &first), *file = locate(compiled, &line);
	stack_put('\t');
	for (const char *p = file; *p; p++) stack_put(*p);
	stack_put('\t');
	stack_put_number(home == file ? max_int(first, 0) : 1); /* the top level of the script spans all files */
	stack_put('\t');
	stack_put_number(max_int(line, 0));
}

static void stack_put_call(JSValueConst function, const uint8_t *pc) {
	stack_put_name(JS_VALUE_GET_OBJ(function));
	JSFunctionBytecode *code = JS_GetFunctionBytecode(function);
	if (code && code->has_debug) stack_put_place(code, pc);
	stack_put('\n');
}

/* Reports whether a function is from the author's files or from a package, and not from the platform. */
static bool is_in_script(JSValueConst function) {
	const char platform[] = "guesthand:";
	char buffer[256];
	JSFunctionBytecode *code = JS_GetFunctionBytecode(function);
	if (!code || !code->has_debug) return false;
	int column, line = find_line_num(ctx, code, -1, &column);
	const char *file = locate(JS_AtomGetStr(ctx, buffer, sizeof buffer, code->debug.filename), &line);
	return strncmp(file, platform, sizeof platform - 1) != 0;
}

/* Returns the outermost call of the script's own functions, or NULL. */
static no_inline JSStackFrame *stack_put_frames(void) {
	JSStackFrame *frame = rt ? rt->current_stack_frame : NULL, *outermost = NULL;
	for (int n = 0; frame && n < MAX_FRAMES; frame = frame->prev_frame, n++) {
		if (!JS_IsObject(frame->cur_func)) continue;
		stack_put_call(frame->cur_func, frame->cur_pc);
		if (is_in_script(frame->cur_func)) outermost = frame;
	}
	return outermost;
}

/* places() returns FILE:LINE of the innermost call outside the platform and, on a second line, that of the innermost call in the
 * author's own files. Either may be empty. It costs a fraction of an Error's stack. */
static JSValue js_places(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	const char platform[] = "guesthand:";
	char buffer[256];
	DynBuf text;
	js_dbuf_init(ctx, &text);
	bool is_first = true;
	for (JSStackFrame *frame = rt->current_stack_frame; frame; frame = frame->prev_frame) {
		JSFunctionBytecode *code = JS_GetFunctionBytecode(frame->cur_func);
		if (!code || !code->has_debug) continue;
		const char *file = JS_AtomGetStr(ctx, buffer, sizeof buffer, code->debug.filename);
		if (!strncmp(file, platform, sizeof platform - 1)) continue;
		int column, line = find_line_num(ctx, code, frame->cur_pc - code->byte_code_buf - 1, &column);
		file = locate(file, &line);
		if (!strncmp(file, platform, sizeof platform - 1)) continue;
		if (is_first) dbuf_printf(&text, "%s:%d\n", file, line);
		is_first = false;
		if (strstr(file, "node_modules/")) continue;
		dbuf_printf(&text, "%s:%d", file, line);
		break;
	}
	JSValue places = JS_NewStringLen(ctx, text.size ? (char *)text.buf : "", text.size);
	dbuf_free(&text);
	return places;
}

/* ---- Async functions that wait. They are on no stack, but their promises lead from each one to its caller. */

enum { MAX_AWAITERS = 32, MAX_RELAYS = 16, MAX_ADAPTERS = 3 };

/* An async function is freed if nothing can settle the promise that it awaits, and then its callers are freed too. These are
 * the latest of them, innermost first. */
static struct {
	int count;
	bool is_complete; /* the event loop has gone on, so the next function begins another chain */
	struct {
		JSFunctionBytecode *code;
		const uint8_t *pc;
	} calls[MAX_AWAITERS];
} abandoned;

static void note_abandoned(JSStackFrame *frame) {
	JSFunctionBytecode *code = JS_GetFunctionBytecode(frame->cur_func);
	if (!code || js_rc(code)->ref_count < IMMORTAL || !code->has_debug) return; /* other code may be freed */
	if (abandoned.is_complete) abandoned.count = 0;
	abandoned.is_complete = false;
	if (abandoned.count == MAX_AWAITERS) return;
	abandoned.calls[abandoned.count].code = code;
	abandoned.calls[abandoned.count++].pc = frame->cur_pc;
}

static void stack_put_abandoned(void) {
	char buffer[256];
	for (int i = 0; i < abandoned.count; i++) {
		JSFunctionBytecode *code = abandoned.calls[i].code;
		const char *name = code->func_name ? JS_AtomGetStr(ctx, buffer, sizeof buffer, code->func_name) : "";
		for (; *name; name++) stack_put(max_int((uint8_t)*name, ' '));
		stack_put_place(code, abandoned.calls[i].pc);
		stack_put('\n');
	}
}

/* Returns the author's function that an adapter wraps, or undefined. An adapter has that function in its closure. */
static JSValueConst wrapped_by(JSValueConst function, int depth) {
	if (is_in_script(function)) return function;
	JSFunctionBytecode *code = JS_GetFunctionBytecode(function);
	JSVarRef **variables = code && depth > 0 ? JS_VALUE_GET_OBJ(function)->u.func.var_refs : NULL;
	for (int i = 0; variables && i < code->closure_var_count; i++) {
		JSValueConst found = variables[i] ? wrapped_by(*variables[i]->pvalue, depth - 1) : JS_UNDEFINED;
		if (JS_IsObject(found)) return found;
	}
	return JS_UNDEFINED;
}

/* Returns the function with which a reaction passes its result on to another promise. */
static JSValueConst relay_of(JSPromiseReactionData *reaction) {
	if (JS_GetClassID(reaction->handler) == JS_CLASS_PROMISE_RESOLVE_FUNCTION) return reaction->handler;
	JSCFunctionDataRecord *bound = JS_GetOpaque(reaction->handler, JS_CLASS_C_FUNCTION_DATA);
	if (bound && bound->func == js_promise_all_resolve_element) return bound->data[3];
	return reaction->resolving_funcs[0];
}

/* Returns the async function that waits for the result of another one, or NULL. */
static JSAsyncFunctionState *awaiter_of(JSAsyncFunctionState *callee) {
	JSValueConst resolve = callee->resolving_funcs[0];
	for (int n = 0; n < MAX_RELAYS; n++) {
		JSPromiseFunctionData *resolver = JS_GetOpaque(resolve, JS_CLASS_PROMISE_RESOLVE_FUNCTION);
		JSPromiseData *promise = resolver ? JS_GetOpaque(resolver->promise, JS_CLASS_PROMISE) : NULL;
		if (!promise || list_empty(&promise->promise_reactions[0])) break;
		JSPromiseReactionData *reaction = list_entry(promise->promise_reactions[0].next, JSPromiseReactionData, link);
		JSAsyncFunctionState *caller = JS_GetOpaque(reaction->handler, JS_CLASS_ASYNC_FUNCTION_RESOLVE);
		if (caller) return caller->is_completed ? NULL : caller;
		resolve = relay_of(reaction);
	}
	return NULL;
}

/* Says how likely it is that the message waits for an async function: long chains win, above all those of the handler. */
static int rank_of(JSAsyncFunctionState *s, JSValueConst own_handler) {
	int rank = 0;
	for (int n = 0; s && n < MAX_AWAITERS; s = awaiter_of(s), n++) {
		bool is_handler = JS_VALUE_GET_PTR(s->frame.cur_func) == JS_VALUE_GET_PTR(own_handler);
		rank += is_handler ? MAX_AWAITERS : is_in_script(s->frame.cur_func);
	}
	return rank;
}

/* Returns the waiting async function with the highest rank, or NULL. It looks at every object that is younger than the
 * start. */
static JSAsyncFunctionState *innermost_waiter(JSValueConst own_handler) {
	JSAsyncFunctionState *best = NULL;
	int best_rank = 0;
	struct list_head *el;
	list_for_each(el, &rt->gc_obj_list) {
		JSGCObjectHeader *header = list_entry(el, JSGCObjectHeader, link);
		if (js_rc(header)->gc_obj_type != JS_GC_OBJ_TYPE_ASYNC_FUNCTION) continue;
		JSAsyncFunctionState *s = (JSAsyncFunctionState *)header;
		if (s->is_completed || JS_IsUndefined(s->resolving_funcs[0])) continue; /* the second is a generator */
		int rank = rank_of(s, own_handler);
		if (rank > best_rank) {
			best = s;
			best_rank = rank;
		}
	}
	return best;
}

/* Writes the async functions that wait for a running call. If that call is NULL, it writes what the message waits for. */
static no_inline void stack_put_awaiters(JSStackFrame *running) {
	JSAsyncFunctionState *s = NULL;
	JSValueConst own_handler = wrapped_by(handler, MAX_ADAPTERS);
	if (!running) s = innermost_waiter(own_handler);
	else if (running->js_mode & JS_MODE_ASYNC) s = awaiter_of(container_of(running, JSAsyncFunctionState, frame));
	if (!running && !s) {
		stack_put_abandoned();
		if (!abandoned.count && JS_IsObject(own_handler)) stack_put_call(own_handler, NULL); /* it has returned a plain promise */
	}
	for (int n = 0; s && n < MAX_AWAITERS; s = awaiter_of(s), n++) stack_put_call(s->frame.cur_func, s->frame.cur_pc);
}

static force_inline const char *stack_describe(bool with_awaits) {
	char red_zone[256]; /* the interrupted function may keep its variables below the stack pointer */
	__asm__ volatile("" : : "r"(red_zone) : "memory");
	stack_used = 0;
	JSStackFrame *running = stack_put_frames();
	if (with_awaits && rt) stack_put_awaiters(running);
	stack_text[stack_used] = 0;
	return stack_text;
}

__attribute__((export_name("guesthand_stack"))) const char *describe_stack(void) { return stack_describe(false); }

__attribute__((export_name("guesthand_async_stack"))) const char *describe_async_stack(void) { return stack_describe(true); }
