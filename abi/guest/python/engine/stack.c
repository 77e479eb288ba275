/* The calls in progress, for `guesthand profile` and for timeouts. ABI.md has the format.
 *
 * The host asks in the middle of any function. So nothing here allocates, or writes to an object. */
#define Py_BUILD_CORE
#include <Python.h>

#include "internal/pycore_frame.h"

enum { MAX_FRAMES = 512 };

static char text[1 << 16];
static size_t used;

static void put(unsigned byte) {
	if (used < sizeof text - 1) text[used++] = (char)byte;
}

static void put_number(unsigned n) {
	if (n >= 10) put_number(n / 10);
	put('0' + n % 10);
}

/* Writes UTF-8. CPython's own encoder would allocate. */
static void put_string(PyObject *s) {
	for (Py_ssize_t i = 0; i < PyUnicode_GET_LENGTH(s); i++) {
		Py_UCS4 c = PyUnicode_READ_CHAR(s, i);
		int more = (c >= 0x80) + (c >= 0x800) + (c >= 0x10000);
		put(more ? (0xff80 >> more) | (c >> 6 * more) : Py_MAX(c, ' '));
		while (more--) put(0x80 | ((c >> 6 * more) & 0x3f));
	}
}

static void put_frame(_PyInterpreterFrame *frame) {
	PyCodeObject *code = _PyFrame_GetCode(frame);
	int line = PyUnstable_InterpreterFrame_GetLine(frame);
	put_string(code->co_qualname);
	put('\t');
	put_string(code->co_filename);
	put('\t');
	put_number(code->co_firstlineno);
	put('\t');
	put_number(Py_MAX(line, 0));
	put('\n');
}

/* Returns the frame of a coroutine or generator that waits for another object, or else NULL. */
static _PyInterpreterFrame *awaiting_frame(PyObject *object) {
	if (!object || !(PyCoro_CheckExact(object) || PyGen_CheckExact(object))) return NULL;
	PyGenObject *generator = (PyGenObject *)object; /* both types have this layout */
	return generator->gi_frame_state == FRAME_SUSPENDED_YIELD_FROM ? (_PyInterpreterFrame *)generator->gi_iframe : NULL;
}

/* Writes a waiting frame after the frames that it waits for. */
static void put_awaiting(_PyInterpreterFrame *frame, int depth) {
	_PyInterpreterFrame *inner = awaiting_frame(_PyFrame_StackPeek(frame));
	if (inner && depth < MAX_FRAMES) put_awaiting(inner, depth + 1);
	put_frame(frame);
}

/* Returns the frame of the coroutine for which a function runs an event loop, or NULL. asyncio's functions and the SDK
 * have that coroutine in a variable. */
static _PyInterpreterFrame *awaited_by(_PyInterpreterFrame *frame) {
	for (int i = 0; i < _PyFrame_GetCode(frame)->co_nlocalsplus; i++) {
		PyObject *variable = frame->localsplus[i];
		if (awaiting_frame(variable) && PyCoro_CheckExact(variable)) return awaiting_frame(variable);
	}
	return NULL;
}

__attribute__((noinline)) static void put_frames(int with_awaits) {
	PyThreadState *thread = PyThreadState_GetUnchecked();
	if (!thread) thread = PyGILState_GetThisThreadState(); /* a function in C has given up the interpreter's lock */
	_PyInterpreterFrame *frame = thread ? thread->current_frame : NULL;
	for (int n = 0; frame && n < MAX_FRAMES; frame = frame->previous, n++) {
		if (!frame->f_executable || !PyCode_Check(frame->f_executable) || _PyFrame_IsIncomplete(frame)) continue;
		_PyInterpreterFrame *awaited = with_awaits ? awaited_by(frame) : NULL;
		if (awaited) {
			put_awaiting(awaited, 0);
			with_awaits = 0; /* outer functions have the same coroutine */
		}
		put_frame(frame);
	}
}

__attribute__((always_inline)) static inline const char *describe(int with_awaits) {
	char red_zone[256]; /* the interrupted function may keep its variables below the stack pointer */
	__asm__ volatile("" : : "r"(red_zone) : "memory");
	used = 0;
	put_frames(with_awaits);
	text[used] = 0;
	return text;
}

__attribute__((export_name("guesthand_stack"))) const char *describe_stack(void) { return describe(0); }

__attribute__((export_name("guesthand_async_stack"))) const char *describe_async_stack(void) { return describe(1); }
