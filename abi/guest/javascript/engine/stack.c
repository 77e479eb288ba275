/* The calls in progress, for `guesthand profile`. ABI.md has the format. runtime.c includes this file.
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

static no_inline void stack_put_frames(void) {
	JSStackFrame *frame = rt ? rt->current_stack_frame : NULL;
	for (int n = 0; frame && n < MAX_FRAMES; frame = frame->prev_frame, n++) {
		if (!JS_IsObject(frame->cur_func)) continue;
		stack_put_name(JS_VALUE_GET_OBJ(frame->cur_func));
		JSFunctionBytecode *code = JS_GetFunctionBytecode(frame->cur_func);
		if (code && code->has_debug) stack_put_place(code, frame->cur_pc);
		stack_put('\n');
	}
}

__attribute__((export_name("guesthand_stack"))) const char *describe_stack(void) {
	char red_zone[256]; /* the interrupted function may keep its variables below the stack pointer */
	__asm__ volatile("" : : "r"(red_zone) : "memory");
	stack_used = 0;
	stack_put_frames();
	stack_text[stack_used] = 0;
	return stack_text;
}
