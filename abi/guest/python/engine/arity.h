/* Many modules in C declare a method or a getter with fewer parameters than Python passes, and WebAssembly traps on that.
 * CPython sends these calls through macros, for Emscripten, and build.sh puts this file in place of their header. */
#pragma once

/* The number of parameters of each function of the table. It is NULL unless a library is merged in. */
extern const unsigned char *linked_arities;

void *call_by_arity(void *function, void *a, void *b, void *c);

#define _Py_EmscriptenTrampoline_Init(runtime)
#define _PyCFunction_TrampolineCall(f, a, b) (linked_arities ? (PyObject *)call_by_arity(f, a, b, 0) : (f)(a, b))
#define _PyCFunctionWithKeywords_TrampolineCall(f, a, b, c) (linked_arities ? (PyObject *)call_by_arity(f, a, b, c) : (f)(a, b, c))
#define descr_get_trampoline_call _PyCFunction_TrampolineCall
#define descr_set_trampoline_call(f, a, b, c) (linked_arities ? (int)call_by_arity(f, a, b, c) : (f)(a, b, c))
