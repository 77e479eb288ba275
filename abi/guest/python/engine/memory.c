/* The host restores each page that a message writes, and counting a reference is a write. So a message should only read
 * the objects of the image, and keep its own close together. lib/_image.py says which objects may live for ever. */
#define Py_BUILD_CORE
#include "runtime.h"

#include "internal/pycore_interp.h"

#define MAX_SIZE 1024 /* of a constant; the script may want the memory of a larger one back */
#define MAX_DEPTH 16

/* Makes an object immortal if it cannot change and owns nothing that can. Reports whether it is immortal. */
static int keep_constant(PyObject *o, int depth) {
	if (!o || _Py_IsImmortal(o)) return 1;
	if (depth > MAX_DEPTH) return 0;
	int constant = PyLong_CheckExact(o) || PyFloat_CheckExact(o);
	if (PyUnicode_CheckExact(o)) {
		constant = PyUnicode_GET_LENGTH(o) <= MAX_SIZE;
	} else if (PyBytes_CheckExact(o)) {
		constant = PyBytes_GET_SIZE(o) <= MAX_SIZE;
	} else if (PyTuple_CheckExact(o) && PyTuple_GET_SIZE(o) <= MAX_SIZE) {
		constant = 1;
		for (Py_ssize_t i = 0; i < PyTuple_GET_SIZE(o); i++) constant &= keep_constant(PyTuple_GET_ITEM(o, i), depth + 1);
	} else if (PyCode_Check(o)) {
		PyCodeObject *code = (PyCodeObject *)o;
		keep_constant(code->co_consts, depth + 1);
		keep_constant(code->co_names, depth + 1);
		keep_constant(code->co_qualname, depth + 1);
		constant = 1;
	}
	if (constant) o->ob_refcnt = _Py_IMMORTAL_REFCNT;
	return constant;
}

static int visit(PyObject *o, void *unused) {
	keep_constant(o, 0);
	return 0;
}

/* make_immortal(objects, owners) stops the counting of references to the objects of the first list, and to the
 * constants that those of the second list hold. */
PyObject *make_immortal(PyObject *self, PyObject *args) {
	PyObject *objects, *owners;
	if (!PyArg_ParseTuple(args, "O!O!", &PyList_Type, &objects, &PyList_Type, &owners)) return NULL;
	for (Py_ssize_t i = 0; i < PyList_GET_SIZE(objects); i++) PyList_GET_ITEM(objects, i)->ob_refcnt = _Py_IMMORTAL_REFCNT;
	for (Py_ssize_t i = 0; i < PyList_GET_SIZE(owners); i++) {
		PyObject *owner = PyList_GET_ITEM(owners, i), *key;
		if (PyObject_IS_GC(owner)) Py_TYPE(owner)->tp_traverse(owner, visit, NULL);
		for (Py_ssize_t at = 0; PyDict_Check(owner) && PyDict_Next(owner, &at, &key, NULL);) keep_constant(key, 0);
	}
	Py_RETURN_NONE;
}

/* fill_gaps(bytes) uses up the free blocks between small objects, but at most so many bytes. */
PyObject *fill_gaps(PyObject *self, PyObject *bytes) {
	Py_ssize_t left = PyLong_AsSsize_t(bytes);
	if (left == -1 && PyErr_Occurred()) return NULL;
	poolp *used = PyInterpreterState_Get()->obmalloc->pools.used;
	for (unsigned size = 0; size < NB_SMALL_SIZE_CLASSES; size++)
		while (left > 0 && used[2 * size]->nextpool != used[2 * size] && PyObject_Malloc(INDEX2SIZE(size)))
			left -= INDEX2SIZE(size);
	Py_RETURN_NONE;
}
