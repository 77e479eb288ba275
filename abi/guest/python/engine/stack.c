/* The calls in progress, for `guesthand profile`. ABI.md has the format.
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

__attribute__((noinline)) static void put_frames(void) {
	PyThreadState *thread = PyThreadState_GetUnchecked();
	if (!thread) thread = PyGILState_GetThisThreadState(); /* a function in C has given up the interpreter's lock */
	_PyInterpreterFrame *frame = thread ? thread->current_frame : NULL;
	for (int n = 0; frame && n < MAX_FRAMES; frame = frame->previous, n++) {
		if (!frame->f_executable || !PyCode_Check(frame->f_executable) || _PyFrame_IsIncomplete(frame)) continue;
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
}

__attribute__((export_name("guesthand_stack"))) const char *describe_stack(void) {
	char red_zone[256]; /* the interrupted function may keep its variables below the stack pointer */
	__asm__ volatile("" : : "r"(red_zone) : "memory");
	used = 0;
	put_frames();
	text[used] = 0;
	return text;
}
