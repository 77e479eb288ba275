/* Memory for QuickJS. runtime.c includes this file.
 *
 * An instance needs its own copy of each page that a message writes, and the host restores that page afterwards. So
 * a message should write few pages: its new values lie close together, and the values of the start are only read. */

/* quickjs.c forbids these. */
#undef malloc
#undef realloc
#undef free

/* ---- Allocation. The first small blocks of a script's start and of a message come from the nursery. All others come from
 * QuickJS's allocator, which would spread them over a page for each size, and over the gaps between older blocks. */

enum { GRAIN = 8, LARGEST = 2048 }; /* the step between sizes of blocks in the nursery, and the last size */

/* Each block has QuickJS's header, whose block_idx is the number of its grains. That number includes the header. */
enum { FOR_START = 64 << 10, FOR_MESSAGE = 256 << 10 };
static _Alignas(GRAIN) uint8_t nursery[FOR_START + FOR_MESSAGE];
static size_t nursery_used, nursery_end;
static void *nursery_freed[LARGEST / GRAIN + 1]; /* a list for each size */

static bool starved; /* an allocation has failed. The script may have caught the exception. */

static bool in_nursery(const void *p) { return (uintptr_t)p - (uintptr_t)nursery < sizeof nursery; }

/* Lets the following blocks lie together, in so many bytes that were not used before. */
static void open_nursery(size_t room) {
	memset(nursery_freed, 0, sizeof nursery_freed);
	nursery_end = nursery_used + room;
}

static size_t block_size(JSMallocContext *s, const void *p) {
	if (!in_nursery(p)) return __js_malloc_usable_size(s, p);
	return js_rc((void *)p)->u.block_idx * GRAIN - sizeof(JSMallocBlockHeader);
}

/* QuickJS adds its header to a size, and does not notice if the sum overflows. */
static bool is_too_large(size_t size) { return size > SIZE_MAX - LARGEST && (starved = true); }

/* malloc_size decides when QuickJS collects garbage. */
static void *block_new(JSMallocContext *s, size_t size) {
	if (size - 1 >= LARGEST - sizeof(JSMallocBlockHeader)) return is_too_large(size) ? NULL : __js_malloc(s, size);
	size_t grains = (size + sizeof(JSMallocBlockHeader) + GRAIN - 1) / GRAIN;
	void *p = nursery_freed[grains];
	if (p) {
		nursery_freed[grains] = *(void **)p;
	} else if (nursery_used + grains * GRAIN <= nursery_end) {
		p = nursery + nursery_used + sizeof(JSMallocBlockHeader);
		js_rc(p)->u.block_idx = grains;
		nursery_used += grains * GRAIN;
	} else {
		return __js_malloc(s, size);
	}
	s->malloc_state.malloc_size += grains * GRAIN;
	return p;
}

static void block_free(JSMallocContext *s, void *p) {
	if (!in_nursery(p)) return __js_free(s, p);
	size_t grains = js_rc(p)->u.block_idx;
	s->malloc_state.malloc_size -= grains * GRAIN;
	*(void **)p = nursery_freed[grains];
	nursery_freed[grains] = p;
}

static void *block_resize(JSMallocContext *s, void *old, size_t size) {
	if (!size) {
		block_free(s, old);
		return NULL;
	}
	if (!old || is_too_large(size)) return block_new(s, size);
	if (!in_nursery(old) && js_rc(old)->u.block_idx == FREE_NIL) return __js_realloc(s, old, size); /* it is from malloc */
	size_t had = block_size(s, old);
	if (size <= had) return old;
	void *p = block_new(s, size);
	if (!p) return NULL;
	js_rc(p)->gc_obj_type = js_rc(old)->gc_obj_type;
	js_rc(p)->mark = js_rc(old)->mark;
	js_rc(p)->ref_count = js_rc(old)->ref_count;
	memcpy(p, old, had);
	block_free(s, old);
	return p;
}

/* QuickJS gets its large blocks, and its arenas for small ones, from these functions. */

static void *system_resize(JSMallocState *s, void *old, size_t size) {
	size_t had = malloc_usable_size(old);
	void *p = realloc(old, size);
	if (p) s->malloc_size += malloc_usable_size(p) - had;
	else starved = true;
	return p;
}

static void *system_new(JSMallocState *s, size_t size) { return system_resize(s, NULL, size); }

static void system_free(JSMallocState *s, void *p) {
	s->malloc_size -= malloc_usable_size(p);
	free(p);
}

static size_t system_size(const void *p) { return malloc_usable_size((void *)p); }

static const JSMallocFunctions memory = {system_new, system_free, system_resize, system_size};

/* ---- Garbage */

static int64_t memory_limit; /* of the instance; 0 if the host does not tell */
static int64_t immortal_size; /* in a worker instance, after its start */
extern uint8_t __heap_base;

/* Returns the malloc_size at which to collect garbage next. QuickJS cannot do it when an allocation fails, so garbage
 * gets only half of the room that is left. */
static size_t next_collection(size_t growth) {
	int64_t live = rt->malloc_ctx.malloc_state.malloc_size;
	/* A worker keeps each page that its garbage has touched, and a collection visits only what came after the start. */
	if (immortal_size) growth = max_int64(live - immortal_size, 0) / 2 + (512 << 10);
	int64_t room = memory_limit - (uintptr_t)&__heap_base - live - live / 8; /* blocks have headers and gaps */
	if (memory_limit) growth = min_int64(growth, max_int64(room / 2, memory_limit / 64));
	return live + growth;
}

/* ---- The end of the start */

/* QuickJS creates a built-in function when it is first used. Each message would do that again. */
static bool create_builtins(void) {
	struct list_head *el;
	list_for_each(el, &rt->gc_obj_list) {
		JSGCObjectHeader *header = list_entry(el, JSGCObjectHeader, link);
		if (js_rc(header)->gc_obj_type != JS_GC_OBJ_TYPE_JS_OBJECT) continue;
		JSObject *o = (JSObject *)header;
		for (int i = 0; i < o->shape->prop_count; i++) {
			JSShapeProperty *p = &get_shape_prop(o->shape)[i];
			if ((p->flags & JS_PROP_TMASK) != JS_PROP_AUTOINIT) continue;
			if (js_autoinit_get_id(&o->prop[i]) != JS_AUTOINIT_ID_PROP) continue;
			if (JS_AutoInitProperty(ctx, o, p->atom, &o->prop[i], p)) return false;
		}
	}
	return true;
}

static bool is_pending(JSGCObjectHeader *header) {
	return js_rc(header)->gc_obj_type == JS_GC_OBJ_TYPE_JS_OBJECT &&
	       JS_PromiseState(ctx, JS_MKPTR(JS_TAG_OBJECT, header)) == JS_PROMISE_PENDING;
}

/* Makes the objects and names that exist now immortal, so that using them does not write to them. Scripts can still
 * change them. They leave the collector's list, so a collection takes no longer in a large application. */
static void make_immortal(void) {
	static struct list_head immortals = LIST_HEAD_INIT(immortals);
	const int count = IMMORTAL + IMMORTAL / 2; /* the collector lowers counts for a moment */
	struct list_head *el, *next;
	list_for_each_safe(el, next, &rt->gc_obj_list) {
		JSGCObjectHeader *header = list_entry(el, JSGCObjectHeader, link);
		/* QuickJS changes a shape in place if it has only one owner. */
		if (js_rc(header)->gc_obj_type != JS_GC_OBJ_TYPE_SHAPE || js_rc(header)->ref_count > 1) js_rc(header)->ref_count = count;
		if (is_pending(header)) continue; /* js_unawaited looks for it */
		list_del(el);
		list_add_tail(el, &immortals);
	}
	for (int i = 1; i < rt->atom_size; i++)
		if (!atom_is_free(rt->atom_array[i]) && js_rc(rt->atom_array[i])->ref_count < IMMORTAL)
			js_rc(rt->atom_array[i])->ref_count = count;
}

/* Enlarges the tables of shapes and names, unless they have room for so many more. */
static void make_room(int room) {
	if (2 * (rt->shape_hash_count + room) > rt->shape_hash_size) resize_shape_hash(rt, rt->shape_hash_bits + 1);
	if (rt->atom_count + room > rt->atom_count_resize) JS_ResizeAtomHash(rt, rt->atom_hash_size * 2);
}

/* Uses up the arenas, and the small gaps between blocks. malloc takes the smallest gap first. */
static void fill_gaps(void) {
	enum { SMALLEST = 8, LARGE_GAP = 32 << 10 };
	JSMallocContext *s = &rt->malloc_ctx;
	for (int i = 0; i < JS_MALLOC_BLOCK_SIZE_COUNT; i++)
		while (!list_empty(&s->free_arena_list[i])) __js_malloc(s, js_malloc_block_sizes[i] - sizeof(JSMallocBlockHeader));
	uintptr_t first = 0, last = 0;
	while (last - first < LARGE_GAP) {
		void *volatile block = malloc(SMALLEST); /* volatile, or the compiler would leave the call out */
		uintptr_t next = (uintptr_t)block;
		if (!next) return;
		if (next - last > 4 * SMALLEST) first = next;
		last = next;
	}
}

/* Prepares the memory for a script, whose start should change few of the pages that handlers share. Returns false if there
 * is an exception. */
static bool settle_shared_memory(void) {
	JS_RunGC(rt);
	if (!create_builtins()) return false;
	make_room(512); /* to enlarge a table writes to all of its entries */
	make_immortal();
	fill_gaps();
	open_nursery(FOR_START);
	JS_SetGCThreshold(rt, rt->malloc_ctx.malloc_state.malloc_size + (512 << 10));
	return true;
}

/* Prepares the memory for messages. Returns false if there is an exception. */
static bool settle_memory(bool is_worker) {
	JS_RunGC(rt);
	JS_SetGCThreshold(rt, SIZE_MAX);
	if (!create_builtins()) return false;
	make_room(256); /* or each message would enlarge the tables */
	make_immortal();
	if (is_worker) immortal_size = rt->malloc_ctx.malloc_state.malloc_size;
	JS_SetGCThreshold(rt, next_collection(rt->malloc_ctx.malloc_state.malloc_size / 4 + (4 << 20)));
	return true;
}
