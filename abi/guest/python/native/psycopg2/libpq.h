/* The functions of libpq that psycopg2 calls, over _libpq2.py. A PGconn is an object of Python. */
#include <Python.h>
#include <libpq-fe.h>

/* Calls a function of _libpq2.py. An exception becomes None, and stays raised, unless there was one before. */
PyObject *call(const char *name, const char *format, ...);

/* Takes over a tuple of _libpq2.flat, or None. */
PGresult *result(PyObject *flat);

static inline PyObject *object(const PGconn *c) { return c ? (PyObject *)c : Py_None; }
static inline char *chars(PyObject *v) { return v && PyBytes_Check(v) ? PyBytes_AS_STRING(v) : NULL; }
