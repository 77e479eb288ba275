/* Faster matching of regular expressions. shortcuts.patch includes this file in libregexp.c.
 *
 * libregexp runs a pattern at every position of a text, and keeps a state of 12 bytes for each character of a repetition. */

/* ---- Atoms: the instructions that match exactly one character */

enum { NOT_ASCII = 128 };

/* Returns the size of an atom, or 0 for another instruction. */
static size_t atom_size(const uint8_t *pc) {
	switch (*pc) {
	case REOP_char ... REOP_not_space: return reopcode_info[*pc].size;
	case REOP_range ... REOP_range_i: return 3 + 4 * get_u16(pc + 1);
	case REOP_range32 ... REOP_range32_i: return 3 + 8 * get_u16(pc + 1);
	}
	return 0;
}

static BOOL ignores_case(const uint8_t *atom) {
	return *atom == REOP_char_i || *atom == REOP_char32_i || *atom == REOP_range_i || *atom == REOP_range32_i;
}

static uint32_t range_bound(const uint8_t *atom, size_t i) {
	return *atom <= REOP_range_i ? get_u16(atom + 3 + 2 * i) : get_u32(atom + 3 + 4 * i);
}

static BOOL in_ranges(const uint8_t *atom, uint32_t c) {
	size_t count = get_u16(atom + 1), low = 0, high = count;
	if (*atom <= REOP_range_i) c = min_uint32(c, 0xffff); /* that bound stands for all higher characters too */
	while (low < high) {
		size_t middle = (low + high) / 2;
		if (c > range_bound(atom, 2 * middle + 1)) low = middle + 1;
		else high = middle;
	}
	return low < count && c >= range_bound(atom, 2 * low);
}

static BOOL atom_matches(const uint8_t *atom, uint32_t c, BOOL is_unicode) {
	if (ignores_case(atom)) c = lre_canonicalize(c, is_unicode);
	switch (*atom) {
	case REOP_char ... REOP_char_i: return c == get_u16(atom + 1);
	case REOP_char32 ... REOP_char32_i: return c == get_u32(atom + 1);
	case REOP_dot: return !is_line_terminator(c);
	case REOP_any: return TRUE;
	case REOP_space: return lre_is_space(c) != 0;
	case REOP_not_space: return !lre_is_space(c);
	}
	return in_ranges(atom, c);
}

/* ---- Sets with a bit for each ASCII character. The bit NOT_ASCII stands for all higher characters. */

static void add_range(uint8_t *set, uint32_t low, uint32_t high) {
	for (uint32_t c = min_uint32(low, NOT_ASCII); c <= min_uint32(high, NOT_ASCII); c++) set[c / 8] |= 1 << c % 8;
}

static BOOL in_set(const uint8_t *set, uint32_t c) {
	c = min_uint32(c, NOT_ASCII);
	return set[c / 8] >> c % 8 & 1;
}

/* Adds exactly the ASCII characters that an atom matches. It adds NOT_ASCII unless it is sure that no such character does. */
static void add_atom(uint8_t *set, const uint8_t *atom, BOOL is_unicode) {
	if (*atom == REOP_char) return add_range(set, get_u16(atom + 1), get_u16(atom + 1));
	if (*atom == REOP_range) {
		for (int i = 0; i < get_u16(atom + 1); i++) add_range(set, range_bound(atom, 2 * i), range_bound(atom, 2 * i + 1));
		return;
	}
	for (uint32_t c = 0; c < NOT_ASCII; c++) set[c / 8] |= atom_matches(atom, c, is_unicode) << c % 8;
	add_range(set, NOT_ASCII, NOT_ASCII);
}

/* ---- A greedy repetition of atoms. The instruction has the least and the most count, the size and the number of the atoms, and
 * the set of the first one. The atoms follow it. */

enum { REPEAT_LEAST = 0, REPEAT_MOST = 4, REPEAT_SIZE = 8, REPEAT_WIDTH = 12, REPEAT_SET, REPEAT_ATOMS = REPEAT_SET + RE_FIRSTS_LEN };

/* Repeats the code from a position on. Returns false unless that code has only atoms. */
static BOOL emit_repeat(REParseState *s, int from, int least, int most) {
	if (most < 2 || dbuf_error(&s->byte_code)) return FALSE;
	size_t size = s->byte_code.size - from, width = 0;
	for (size_t at = 0, step; at < size; at += step, width++)
		if (!(step = atom_size(s->byte_code.buf + from + at))) return FALSE;
	if (!width || width > UINT8_MAX || dbuf_insert(&s->byte_code, from, 1 + REPEAT_ATOMS)) return FALSE;
	uint8_t *pc = s->byte_code.buf + from;
	*pc++ = REOP_repeat;
	put_u32(pc + REPEAT_LEAST, least);
	put_u32(pc + REPEAT_MOST, most);
	put_u32(pc + REPEAT_SIZE, size);
	pc[REPEAT_WIDTH] = width;
	add_atom(memset(pc + REPEAT_SET, 0, RE_FIRSTS_LEN), pc + REPEAT_ATOMS, s->is_unicode);
	return TRUE;
}

/* Returns the end of a round whose first atom has matched, or NULL. */
static no_inline const uint8_t *finish_round(const REExecContext *s, const uint8_t *pc, const uint8_t *at) {
	const uint8_t *atom = pc + REPEAT_ATOMS;
	for (int n = 1; n < pc[REPEAT_WIDTH]; n++) {
		if (at >= s->cbuf_end) return NULL;
		uint32_t c;
		GET_CHAR(c, at, s->cbuf_end, s->cbuf_type);
		atom += atom_size(atom);
		if (!atom_matches(atom, c, s->is_unicode)) return NULL;
	}
	return at;
}

/* Moves a position over at most so many rounds, and returns how many of them are missing. */
static uint32_t skip_rounds(const REExecContext *s, const uint8_t *pc, const uint8_t **position, uint32_t left) {
	const uint8_t *at = *position, *end = s->cbuf_end, *set = pc + REPEAT_SET;
	int type = s->cbuf_type, width = pc[REPEAT_WIDTH];
	for (; left && at < end; left--) {
		const uint8_t *next = at;
		uint32_t c;
		GET_CHAR(c, next, end, type);
		if (!in_set(set, c) || (c >= NOT_ASCII && !atom_matches(pc + REPEAT_ATOMS, c, s->is_unicode))) break;
		if (width > 1 && !(next = finish_round(s, pc, next))) break;
		at = next;
	}
	*position = at;
	return left;
}

/* Finds where the longest and the shortest repetition end. Returns the next instruction, or NULL if they do not match. */
static const uint8_t *match_repeat(const REExecContext *s, const uint8_t *pc, const uint8_t **at, const uint8_t **shortest) {
	uint32_t least = get_u32(pc + REPEAT_LEAST);
	if (skip_rounds(s, pc, at, least)) return NULL;
	*shortest = *at;
	skip_rounds(s, pc, at, get_u32(pc + REPEAT_MOST) - least);
	return pc + REPEAT_ATOMS + get_u32(pc + REPEAT_SIZE);
}

/* ---- The characters with which a match can begin. The header of a compiled pattern has their set. */

/* Follows every path from pc to its first character. Returns false if it cannot tell within the steps. A path that only
 * matches at the start of the text needs no bit, because that place is always tried. */
static BOOL collect_firsts(uint8_t *set, const uint8_t *pc, BOOL is_unicode, int *steps) {
	while (--*steps > 0) {
		if (atom_size(pc)) {
			add_atom(set, pc, is_unicode);
			return TRUE;
		}
		const uint8_t *operand = pc + 1;
		int op = *pc;
		pc += reopcode_info[op].size;
		switch (op) {
		case REOP_repeat:
			for (int i = 0; i < RE_FIRSTS_LEN; i++) set[i] |= operand[REPEAT_SET + i];
			if (get_u32(operand + REPEAT_LEAST)) return TRUE;
			pc += get_u32(operand + REPEAT_SIZE);
			break;
		case REOP_line_start:
			return TRUE;
		case REOP_line_end:
		case REOP_line_end_m:
			add_range(set, '\n', '\r');
			add_range(set, CP_LS, CP_PS);
			return TRUE;
		case REOP_split_goto_first:
		case REOP_split_next_first:
		case REOP_loop ... REOP_loop_check_adv_split_next_first:
			if (!collect_firsts(set, pc, is_unicode, steps)) return FALSE;
			/* fall through */
		case REOP_goto:
		case REOP_lookahead: /* also behind; to ignore a condition only adds characters */
		case REOP_negative_lookahead:
			pc += (int32_t)get_u32(pc - 4); /* each of them ends with its distance */
			break;
		case REOP_line_start_m:
		case REOP_save_start:
		case REOP_save_end:
		case REOP_save_reset:
		case REOP_set_i32:
		case REOP_set_char_pos:
		case REOP_check_advance:
		case REOP_word_boundary ... REOP_not_word_boundary_i:
			break;
		default:
			return FALSE;
		}
	}
	return FALSE;
}

static void note_firsts(uint8_t *code) {
	uint8_t *set = code + RE_HEADER_FIRSTS;
	BOOL is_unicode = (lre_get_flags(code) & (LRE_FLAG_UNICODE | LRE_FLAG_UNICODE_SETS)) != 0;
	int steps = 200;
	if (!collect_firsts(set, code + RE_HEADER_LEN, is_unicode, &steps)) memset(set, 0xff, RE_FIRSTS_LEN);
	code[RE_HEADER_ANCHORED] = !memcmp(set, (uint8_t[RE_FIRSTS_LEN]){0}, RE_FIRSTS_LEN);
}

static const uint8_t *next_first(const REExecContext *s, const uint8_t *set, const uint8_t *at) {
	const uint8_t *end = s->cbuf_end;
	if (s->cbuf_type) while (at < end && !in_set(set, get_u16(at))) at += 2;
	else while (at < end && !in_set(set, *at)) at++;
	return at;
}

/* Finds the first match from a position on. It returns what lre_exec does. */
static int search(REExecContext *s, uint8_t **capture, const uint8_t *code, const uint8_t *at) {
	BOOL once = lre_get_flags(code) & LRE_FLAG_STICKY || code[RE_HEADER_ANCHORED];
	for (;;) {
		if (!once && at != s->cbuf) at = next_first(s, code + RE_HEADER_FIRSTS, at);
		int found = lre_exec_backtrack(s, capture, code + RE_HEADER_LEN, at);
		if (found || once || at >= s->cbuf_end) return found;
		for (int i = 0; i < 2 * s->capture_count; i++) capture[i] = NULL;
		uint32_t skipped;
		GET_CHAR(skipped, at, s->cbuf_end, s->cbuf_type);
	}
}
