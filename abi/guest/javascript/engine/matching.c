/* Faster matching of regular expressions. shortcuts.patch includes this file in libregexp.c.
 *
 * libregexp runs a pattern at every position of a text, and makes a call for each character of a repetition. */

/* ---- The characters with which a match can begin. The header of a compiled pattern has a bit for each. */

enum { NOT_ASCII = 128 }; /* stands for all higher characters too */

static void add_firsts(uint8_t *set, uint32_t low, uint32_t high) {
	for (uint32_t c = min_uint32(low, NOT_ASCII); c <= min_uint32(high, NOT_ASCII); c++) set[c / 8] |= 1 << c % 8;
}

static BOOL is_first(const uint8_t *set, uint32_t c) {
	c = min_uint32(c, NOT_ASCII);
	return set[c / 8] >> c % 8 & 1;
}

/* Follows every path from pc to its first character. Returns false if it cannot tell within the steps. A path that only
 * matches at the start of the text needs no bit, because that place is always tried. */
static BOOL collect_firsts(uint8_t *set, const uint8_t *pc, int flags, int *steps) {
	while (--*steps > 0) {
		const uint8_t *operand = pc + 1;
		int op = *pc;
		pc += reopcode_info[op].size;
		switch (op) {
		case REOP_char:
			add_firsts(set, get_u16(operand), get_u16(operand));
			return TRUE;
		case REOP_range:
			for (int n = get_u16(operand); n > 0; n--, pc += 4) add_firsts(set, get_u16(pc), get_u16(pc + 2));
			return TRUE;
		case REOP_line_start:
			if (!(flags & LRE_FLAG_MULTILINE)) return TRUE;
			break;
		case REOP_line_end:
			add_firsts(set, '\n', '\r');
			add_firsts(set, CP_LS, CP_PS);
			return TRUE;
		case REOP_split_goto_first:
		case REOP_split_next_first:
		case REOP_loop:
			if (!collect_firsts(set, pc, flags, steps)) return FALSE;
			/* fall through */
		case REOP_goto:
		case REOP_lookahead: /* also behind; to ignore a condition only adds characters */
		case REOP_negative_lookahead:
			pc += (int32_t)get_u32(operand);
			break;
		case REOP_simple_greedy_quant:
			if (!collect_firsts(set, pc, flags, steps)) return FALSE;
			if (get_u32(operand + 4) > 0) return TRUE; /* its least count */
			pc += get_u32(operand);
			break;
		case REOP_save_start:
		case REOP_save_end:
		case REOP_save_reset:
		case REOP_push_i32:
		case REOP_drop:
		case REOP_push_char_pos:
		case REOP_check_advance:
		case REOP_word_boundary:
		case REOP_not_word_boundary:
			break;
		default:
			return FALSE;
		}
	}
	return FALSE;
}

static void note_firsts(uint8_t *code) {
	uint8_t *set = code + RE_HEADER_FIRSTS;
	int steps = 200;
	if (!collect_firsts(set, code + RE_HEADER_LEN, code[RE_HEADER_FLAGS], &steps)) memset(set, 0xff, RE_FIRSTS_LEN);
	code[RE_HEADER_ANCHORED] = !memcmp(set, (uint8_t[RE_FIRSTS_LEN]){0}, RE_FIRSTS_LEN);
	if (!(code[RE_HEADER_FLAGS] & LRE_FLAG_IGNORECASE)) return;
	for (int capital = 'A' / 8, small = 'a' / 8; small <= 'z' / 8; capital++, small++) set[capital] = set[small] |= set[capital];
	add_firsts(set, NOT_ASCII, NOT_ASCII); /* the Kelvin sign is a K */
}

static const uint8_t *next_first(const REExecContext *s, const uint8_t *set, const uint8_t *at) {
	const uint8_t *end = s->cbuf_end;
	if (s->cbuf_type) while (at < end && !is_first(set, get_u16(at))) at += 2;
	else while (at < end && !is_first(set, *at)) at++;
	return at;
}

/* Finds the first match from a position on. It returns what lre_exec does. */
static int search(REExecContext *s, uint8_t **capture, StackInt *stack, const uint8_t *code, const uint8_t *at) {
	BOOL once = code[RE_HEADER_FLAGS] & LRE_FLAG_STICKY || code[RE_HEADER_ANCHORED];
	for (;;) {
		if (!once && at != s->cbuf) at = next_first(s, code + RE_HEADER_FIRSTS, at);
		int found = lre_exec_backtrack(s, capture, stack, 0, code + RE_HEADER_LEN, at, FALSE);
		if (found || once || at >= s->cbuf_end) return found;
		for (int i = 0; i < 2 * s->capture_count; i++) capture[i] = NULL;
		uint32_t skipped;
		GET_CHAR(skipped, at, s->cbuf_end, s->cbuf_type);
	}
}

/* ---- Repetitions of one character */

static BOOL in_ranges(const uint8_t *pair, const uint8_t *end, uint32_t c) {
	for (; pair < end; pair += 4)
		if (c <= get_u16(pair + 2)) return c >= get_u16(pair);
	return FALSE;
}

/* Returns how many ASCII characters in a row match a repeated dot or class, whose code has size bytes. It may say too
 * few: the caller goes on in the general way. */
static size_t count_repeats(const REExecContext *s, const uint8_t *pc, size_t size, const uint8_t *at, size_t most) {
	BOOL dot = *pc == REOP_dot && size == 2, wide = s->cbuf_type != 0;
	if (!dot && !(*pc == REOP_range && size == 4 + 4 * get_u16(pc + 1))) return 0;
	uint32_t other_case = !s->ignore_case ? NOT_ASCII : s->is_unicode ? 'A' : 'a'; /* as in lre_canonicalize */
	most = min_uint32(most, (s->cbuf_end - at) >> wide);
	size_t n = 0;
	for (; n < most; n++) {
		uint32_t c = wide ? get_u16(at + 2 * n) : at[n];
		if (c >= NOT_ASCII) break;
		if (dot ? c == '\n' || c == '\r' : !in_ranges(pc + 3, pc + size - 1, c - other_case < 26 ? c ^ 0x20 : c)) break;
	}
	return n;
}
