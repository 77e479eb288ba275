/* What the interpreter knows of the libraries that are merged into it. The merger writes both variables. */
#include <Python.h>

#include "arity.h"

struct _inittab *linked_modules;
const unsigned char *linked_arities;

void *call_by_arity(void *function, void *a, void *b, void *c) {
	switch (linked_arities[(size_t)function]) {
	case 0: return ((void *(*)(void))function)();
	case 1: return ((void *(*)(void *))function)(a);
	case 2: return ((void *(*)(void *, void *))function)(a, b);
	default: return ((void *(*)(void *, void *, void *))function)(a, b, c);
	}
}
