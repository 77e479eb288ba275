/* The script as bytecode, which is read many times faster than the text is parsed. runtime.c includes this file.
 *
 * `guesthand build` runs the runtime once to compile the script, and adds the result to the module. So bytecode is only read
 * by the runtime that has written it. QuickJS trusts bytecode, and bad bytecode can change any of this instance's memory.
 * That is why only the handler's own part of the start reads it. */

static JSValue parse_script(void) {
	size_t len;
	char *lines = section("section.guesthand.script.lines", &len);
	script_lines = (const pair *)lines;
	script_lines_count = lines ? len / sizeof(pair) : 0;
	JSValue compiled = JS_Eval(ctx, script_text, script_size, SCRIPT, JS_EVAL_TYPE_MODULE | JS_EVAL_FLAG_COMPILE_ONLY);
	script_lines_count = 0;
	js_free(ctx, lines);
	if (JS_IsException(compiled)) die_of_exception();
	return compiled;
}

/* The result of every message, in a module that only compiles. */
static struct {
	uint8_t *bytes;
	size_t size;
} for_build;

/* Reports whether the module is the variant with which a build gets the bytecode. None of the script runs then. */
static bool only_compiles(void) {
	const char name[] = "section.guesthand.script.compile";
	if (gh_attribute_read(name, sizeof name - 1, NULL, 0) < 0) return false;
	for_build.bytes = JS_WriteObject(ctx, &for_build.size, parse_script(), JS_WRITE_OBJ_BYTECODE);
	if (!for_build.bytes) die_of_exception();
	return true;
}

/* The section begins with the size of the script that it was made from, because it points into that text. */
static JSValue compiled_script(void) {
	size_t len;
	uint8_t *code = (uint8_t *)section("section.guesthand.script.bytecode", &len);
	if (!code || len < sizeof(uint32_t) || get_u32(code) != script_size) {
		js_free(ctx, code);
		return parse_script();
	}
	JSValue compiled = JS_ReadObject(ctx, code + sizeof(uint32_t), len - sizeof(uint32_t), JS_READ_OBJ_BYTECODE);
	explicit_bzero(code, len); /* pages of zeros take no room in the image */
	js_free(ctx, code);
	if (JS_IsException(compiled) || JS_ResolveModule(ctx, compiled) < 0) die_of_exception();
	return compiled;
}
