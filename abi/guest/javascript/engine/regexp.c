/* Shorter ways for the methods of RegExp. The standard has them read every flag through a getter and make an array for
 * each match, and split compiles the pattern again. Only a script that has changed RegExp could tell the difference.
 * shortcuts.patch calls these functions. runtime.c includes this file. */

enum { MAX_GROUPS = 10 }; /* with the whole match; as many as note_match keeps */

static JSProperty regexp_members[32]; /* of RegExp.prototype, before any script has run */
static int regexp_member_count;

static JSObject *regexp_prototype(void) { return JS_VALUE_GET_OBJ(ctx->class_proto[JS_CLASS_REGEXP]); }

static void keep_forever(JSRuntime *runtime, JSGCObjectHeader *object) {
	if (js_rc(object)->gc_obj_type == JS_GC_OBJ_TYPE_JS_OBJECT) js_rc(object)->ref_count++;
}

/* The built-in functions must have been created. */
static void note_regexp_members(void) {
	JSObject *prototype = regexp_prototype();
	regexp_member_count = prototype->shape->prop_count;
	assert(regexp_member_count <= countof(regexp_members));
	memcpy(regexp_members, prototype->prop, regexp_member_count * sizeof(JSProperty));
	mark_children(rt, &prototype->header, keep_forever); /* so that no other function gets the same address */
}

/* Returns the code of a RegExp that has the built-in members and none of some flags, or else NULL. */
static const uint8_t *plain_regexp(JSValueConst value, int without) {
	if (JS_GetClassID(value) != JS_CLASS_REGEXP) return NULL;
	JSObject *o = JS_VALUE_GET_OBJ(value), *prototype = regexp_prototype();
	bool only_last_index = o->shape->prop_count == 1 && JS_VALUE_GET_TAG(o->prop[0].u.value) == JS_TAG_INT;
	if (!only_last_index || o->shape->proto != prototype || prototype->shape->prop_count < regexp_member_count) return NULL;
	for (int i = 0; i < regexp_member_count; i++)
		if (prototype->prop[i].u.value != regexp_members[i].u.value) return NULL;
	if (!o->u.regexp.bytecode) return NULL;
	const uint8_t *code = o->u.regexp.bytecode->u.str8;
	return lre_get_flags(code) & without || lre_get_alloc_count(code) > 2 * MAX_GROUPS ? NULL : code;
}

static JSValue regexp_flags(const uint8_t *code) {
	static const uint16_t bits[] = {LRE_FLAG_INDICES, LRE_FLAG_GLOBAL,  LRE_FLAG_IGNORECASE,   LRE_FLAG_MULTILINE,
	                                LRE_FLAG_DOTALL,  LRE_FLAG_UNICODE, LRE_FLAG_UNICODE_SETS, LRE_FLAG_STICKY};
	char letters[countof(bits)];
	int n = 0, flags = lre_get_flags(code);
	for (int i = 0; i < countof(bits); i++)
		if (flags & bits[i]) letters[n++] = "dgimsuvy"[i];
	return js_new_string8_len(ctx, letters, n);
}

typedef struct {
	int start, end; /* -1 for a group that took no part */
} group;

/* Returns 1 if there is a match from a position on, 0 if there is none, or -1 with an exception. */
static int find_match(const uint8_t *code, JSValueConst text, int from, group *groups) {
	JSString *s = JS_VALUE_GET_STRING(text);
	uint8_t *capture[2 * MAX_GROUPS];
	int found = from > s->len ? 0 : lre_exec(capture, code, s->u.str8, from, s->len, s->is_wide_char, ctx);
	if (found < 0) return JS_ThrowInternalError(ctx, "out of memory in regexp execution"), -1;
	if (!found) return 0;
	int count = lre_get_capture_count(code);
	note_match(text, capture, count);
	for (int i = 0; i < count; i++)
		groups[i] = capture[2 * i] && capture[2 * i + 1] ? (group){rt->match[2 * i], rt->match[2 * i + 1]} : (group){-1, -1};
	return 1;
}

static int after_character(const uint8_t *code, JSString *s, int at) {
	return string_advance_index(s, at, lre_get_flags(code) & (LRE_FLAG_UNICODE | LRE_FLAG_UNICODE_SETS));
}

static JSValue regexp_test(const uint8_t *code, JSValueConst text) {
	group groups[MAX_GROUPS];
	int found = find_match(code, text, 0, groups);
	return found < 0 ? JS_EXCEPTION : JS_NewBool(ctx, found);
}

static bool push_part(JSValueConst array, JSString *s, group g) {
	JSValue part = g.start < 0 ? JS_UNDEFINED : js_sub_string(ctx, s, g.start, g.end);
	return !JS_IsException(part) && add_fast_array_element(ctx, JS_VALUE_GET_OBJ(array), part, JS_PROP_THROW) >= 0;
}

/* Splits a text that is not empty into a new array. Returns false if there is an exception. */
static bool regexp_split(JSValueConst parts, const uint8_t *code, JSValueConst text) {
	JSString *s = JS_VALUE_GET_STRING(text);
	group groups[MAX_GROUPS];
	int done = 0, from = 0, found = 0;
	while (from < s->len && (found = find_match(code, text, from, groups)) > 0 && groups[0].start < s->len) {
		if (groups[0].end == done) {
			from = after_character(code, s, from);
			continue;
		}
		if (!push_part(parts, s, (group){done, groups[0].start})) return false;
		for (int i = 1; i < lre_get_capture_count(code); i++)
			if (!push_part(parts, s, groups[i])) return false;
		done = from = groups[0].end;
	}
	return found >= 0 && push_part(parts, s, (group){done, s->len});
}
