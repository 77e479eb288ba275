/* The clock after the handler has returned. It runs ahead to the next timer, and the run really waits only before a
 * call that others could notice. So a timer that leads to no such call costs no time. runtime.c includes this file. */

static int64_t lead;        /* how far the script's clock is ahead, in ms */
static bool noticed = true; /* the script has made such a call since it last set the lead */

static void catch_up(void) {
	if (!noticed) noticed = true; /* most messages need not write to this page */
	if (!lead) return;
	nanosleep(&(struct timespec){lead / 1000, lead % 1000 * 1000000}, NULL);
	lead = 0;
}

/* Reports whether it matters when a call of call_start is made. */
static bool is_noticeable(const char *name) {
	const char *verb = strchr(name, '_');
	return verb && strcmp(verb, "_close") && strcmp(verb, "_shutdown");
}

/* runAhead(ms) moves the clock. A negative number moves it back, at most to the real time. */
static JSValue js_run_ahead(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	int32_t ms;
	if (JS_ToInt32Sat(ctx, &ms, argv[0])) return JS_EXCEPTION;
	lead = max_int64(0, lead + ms);
	noticed = false;
	return JS_UNDEFINED;
}

static JSValue js_noticed(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	return JS_NewBool(ctx, noticed);
}
