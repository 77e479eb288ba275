/* Promises that need fewer objects than the constructor makes. runtime.c includes this file. */

/* Returns a pending promise. Only js_settle can settle it. */
static JSValue js_pending(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	JSValue promise = JS_NewObjectClass(ctx, JS_CLASS_PROMISE);
	if (JS_IsException(promise)) return promise;
	JSPromiseData *s = js_mallocz(ctx, sizeof *s);
	if (!s) {
		JS_FreeValue(ctx, promise);
		return JS_EXCEPTION;
	}
	s->promise_state = JS_PROMISE_PENDING;
	s->promise_result = JS_UNDEFINED;
	init_list_head(&s->promise_reactions[0]);
	init_list_head(&s->promise_reactions[1]);
	JS_SetOpaque(promise, s);
	return promise;
}

/* Fulfills or rejects a promise with a value, unless it is settled already. */
static JSValue js_settle(JSContext *c, JSValueConst self, int argc, JSValueConst *argv, int reject) {
	fulfill_or_reject_promise(ctx, argv[0], argv[1], reject);
	return JS_UNDEFINED;
}

/* Waits for a value like await, and then calls the first or the second function. They must not throw. */
static JSValue js_when(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	JSValue promise = js_promise_resolve(ctx, ctx->promise_ctor, 1, argv, 0);
	if (JS_IsException(promise)) return promise;
	int failed = perform_promise_then(ctx, promise, argv + 1, (JSValueConst[]){JS_UNDEFINED, JS_UNDEFINED});
	JS_FreeValue(ctx, promise);
	return failed ? JS_EXCEPTION : JS_UNDEFINED;
}

/* Returns a promise and its two resolving functions, for async functions and for then. quickjs.patch calls it. */
static JSValue new_promise(JSValue *resolving) {
	JSValue promise = js_pending(ctx, JS_UNDEFINED, 0, NULL);
	if (JS_IsException(promise) || !js_create_resolving_functions(ctx, resolving, promise)) return promise;
	resolving[0] = JS_UNDEFINED; /* it may be freed already, and the caller would free it again */
	JS_FreeValue(ctx, promise);
	return JS_EXCEPTION;
}

/* handled(promise) reports whether anything has waited for a promise. */
static JSValue js_handled(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	JSPromiseData *s = JS_GetOpaque(argv[0], JS_CLASS_PROMISE);
	return JS_NewBool(ctx, s && s->is_handled);
}

/* Reports whether a promise was made after the start, is pending, and has nothing that waits for it. */
static bool is_loose(JSValueConst promise) {
	JSPromiseData *s = JS_GetOpaque(promise, JS_CLASS_PROMISE);
	return s && s->promise_state == JS_PROMISE_PENDING && list_empty(&s->promise_reactions[0]) &&
	       js_rc(JS_VALUE_GET_OBJ(promise))->ref_count < IMMORTAL;
}

/* Returns how many loose promises come from reactions that only pass a result on, such as those of Promise.race. */
static int count_relays(JSPromiseData *s) {
	int n = 0;
	struct list_head *el, *other = &s->promise_reactions[1];
	list_for_each(el, &s->promise_reactions[0]) {
		other = other->next;
		JSPromiseReactionData *fulfill = list_entry(el, JSPromiseReactionData, link);
		JSPromiseReactionData *reject = list_entry(other, JSPromiseReactionData, link);
		JSPromiseFunctionData *result = JS_GetOpaque(fulfill->resolving_funcs[0], JS_CLASS_PROMISE_RESOLVE_FUNCTION);
		bool relays = JS_GetClassID(fulfill->handler) == JS_CLASS_PROMISE_RESOLVE_FUNCTION ||
		              JS_GetClassID(reject->handler) == JS_CLASS_PROMISE_REJECT_FUNCTION;
		n += relays && result && is_loose(result->promise);
	}
	return n;
}

/* unawaited() reports whether a message has begun a chain of promises that nothing waits for. The loser of a race does
 * not count. It looks at every object that is younger than the start. */
static JSValue js_unawaited(JSContext *c, JSValueConst self, int argc, JSValueConst *argv) {
	int n = 0;
	struct list_head *el;
	list_for_each(el, &rt->gc_obj_list) {
		JSGCObjectHeader *header = list_entry(el, JSGCObjectHeader, link);
		if (js_rc(header)->gc_obj_type != JS_GC_OBJ_TYPE_JS_OBJECT) continue;
		JSValue object = JS_MKPTR(JS_TAG_OBJECT, header);
		JSPromiseData *s = JS_GetOpaque(object, JS_CLASS_PROMISE);
		if (s) n += is_loose(object) - count_relays(s);
	}
	return JS_NewBool(ctx, n > 0);
}
