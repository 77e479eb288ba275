/* Connections, statements and quoting. */
#include "libpq.h"

/* psycopg2 is compiled with these in place of Python's, because everything here needs the interpreter's lock. */
PyThreadState *keep_lock(void) { return NULL; }
void have_lock(PyThreadState *state) {}
int no_mutex(pthread_mutex_t *m) { return 0; }
int no_mutex_init(pthread_mutex_t *m, const pthread_mutexattr_t *attributes) { return 0; }

PyObject *call(const char *name, const char *format, ...) {
	static PyObject *module;
	PyObject *raised = PyErr_GetRaisedException();
	va_list list;
	va_start(list, format);
	PyObject *arguments = Py_VaBuildValue(format, list);
	va_end(list);
	if (arguments && !module) module = PyImport_ImportModule("_libpq2");
	PyObject *v = arguments && module ? PyObject_Call(PyDict_GetItemString(PyModule_GetDict(module), name), arguments, NULL) : NULL;
	Py_XDECREF(arguments);
	if (raised) PyErr_SetRaisedException(raised);
	return v ? v : Py_None;
}

/* The next three take over what call has returned. */

static long number(PyObject *v, long otherwise) {
	long n = v == Py_None ? otherwise : PyLong_AsLong(v);
	Py_DECREF(v);
	return n;
}

/* For bytes that the connection holds. */
static char *kept(PyObject *v) {
	char *text = chars(v);
	Py_DECREF(v);
	return text;
}

/* The size includes the zero at the end. */
static void *copied(PyObject *v, size_t *size) {
	size_t n = chars(v) ? PyBytes_GET_SIZE(v) + 1 : 0;
	char *copy = n ? malloc(n) : NULL;
	if (copy) memcpy(copy, chars(v), n);
	if (n && !copy) PyErr_NoMemory();
	if (size) *size = n;
	Py_DECREF(v);
	return copy;
}

void PQfreemem(void *p) { free(p); }

/* ---- Connecting */

static PGconn *connection(PyObject *v) { return v == Py_None ? NULL : (PGconn *)v; }

PGconn *PQconnectdb(const char *text) { return connection(call("connect", "(y)", text)); }
PGconn *PQconnectStart(const char *text) { return connection(call("connect_later", "()")); }

void PQfinish(PGconn *c) {
	if (c) call("finish", "(N)", c);
}

static PyObject *notice(PyObject *self, PyObject *text) {
	((PQnoticeProcessor)PyCapsule_GetPointer(self, NULL))(PyCapsule_GetContext(self), chars(text));
	Py_RETURN_NONE;
}

PQnoticeProcessor PQsetNoticeProcessor(PGconn *c, PQnoticeProcessor process, void *context) {
	static PyMethodDef method = {"notice", notice, METH_O};
	PyObject *self = PyCapsule_New(process, NULL, NULL);
	if (self && PyCapsule_SetContext(self, context) == 0) call("on_notice", "(ON)", object(c), PyCFunction_New(&method, self));
	Py_XDECREF(self);
	return NULL;
}

/* Takes over a dict, or the text of an error. The entry that ends the list holds the dict. */
static PQconninfoOption *options(PyObject *v, char **error) {
	PQconninfoOption *all = PyDict_Check(v) ? calloc(PyDict_GET_SIZE(v) + 1, sizeof *all) : NULL, *next = all;
	if (!all) {
		*error = copied(v, NULL);
		return NULL;
	}
	PyObject *key, *value;
	for (Py_ssize_t i = 0; PyDict_Next(v, &i, &key, &value);) *next++ = (PQconninfoOption){chars(key), .val = chars(value)};
	next->val = (char *)v;
	return all;
}

PQconninfoOption *PQconninfoParse(const char *text, char **error) {
	char *why = NULL;
	PQconninfoOption *all = options(call("parse", "(y)", text), error ? error : &why);
	free(why);
	return all;
}

PQconninfoOption *PQconninfo(PGconn *c) { return c ? options(call("read", "(Os)", c, "_options"), &(char *){0}) : NULL; }

void PQconninfoFree(PQconninfoOption *all) {
	PQconninfoOption *end = all;
	while (end && end->keyword) end++;
	if (end) Py_DECREF(end->val);
	free(all);
}

/* ---- State */

static long count(const PGconn *c, const char *name, long closed) { return c ? number(call("read", "(Os)", c, name), closed) : closed; }
static char *text(const PGconn *c, const char *name) { return c ? kept(call("keep", "(Os)", c, name)) : NULL; }

ConnStatusType PQstatus(const PGconn *c) { return count(c, "status", CONNECTION_BAD); }
PGTransactionStatusType PQtransactionStatus(const PGconn *c) { return count(c, "transaction_status", PQTRANS_UNKNOWN); }
int PQserverVersion(const PGconn *c) { return count(c, "server_version", 0); }
int PQprotocolVersion(const PGconn *c) { return count(c, "protocol_version", 0); }
int PQbackendPID(const PGconn *c) { return count(c, "backend_pid", 0); }
char *PQerrorMessage(const PGconn *c) { return text(c, "error_message") ?: "connection pointer is NULL\n"; }
char *PQdb(const PGconn *c) { return text(c, "db"); }
char *PQuser(const PGconn *c) { return text(c, "user"); }
char *PQpass(const PGconn *c) { return text(c, "password"); }
char *PQhost(const PGconn *c) { return text(c, "host"); }
char *PQport(const PGconn *c) { return text(c, "port"); }
char *PQoptions(const PGconn *c) { return text(c, "options"); }
const char *PQparameterStatus(const PGconn *c, const char *name) { return c ? kept(call("setting", "(Oy)", c, name)) : NULL; }

/* ---- Statements */

PGresult *PQexec(PGconn *c, const char *statement) { return c ? result(call("execute", "(Oy)", c, statement)) : NULL; }
PGresult *PQgetResult(PGconn *c) { return c ? result(call("next_result", "(O)", c)) : NULL; }
int PQputCopyData(PGconn *c, const char *data, int size) { return c ? number(call("put", "(Oy#)", c, data, size), -1) : -1; }
int PQputCopyEnd(PGconn *c, const char *error) { return c ? number(call("put_end", "(Oy)", c, error), -1) : -1; }

int PQgetCopyData(PGconn *c, char **data, int async) {
	enum { ENDED = -1, FAILED = -2 };
	size_t size;
	PyObject *piece = c ? call("get", "(O)", c) : Py_None;
	if (piece == Py_False) return ENDED;
	*data = copied(piece, &size);
	return *data ? size - 1 : FAILED;
}

PGcancel *PQgetCancel(PGconn *c) { return (PGcancel *)Py_XNewRef(c); }
void PQfreeCancel(PGcancel *c) { Py_XDECREF(c); }

int PQcancel(PGcancel *c, char *error, int size) {
	call("cancel", "(O)", c);
	return 1;
}

/* ---- Quoting */

static void *quote(PGconn *c, const char *how, const void *from, size_t n, size_t *size) {
	return copied(call("quote", "(Osy#)", object(c), how, from ?: "", n), size);
}

size_t PQescapeStringConn(PGconn *c, char *to, const char *from, size_t n, int *error) {
	char *quoted = quote(c, "escape_string", from, n, NULL);
	/* psycopg2 ignores the error, so the text must be one that the server refuses, as in libpq. There is room for 2n. */
	strcpy(to, quoted ? quoted : n ? "\xc0 " : "");
	if (error) *error = !quoted;
	free(quoted);
	return strlen(to);
}

size_t PQescapeString(char *to, const char *from, size_t n) { return PQescapeStringConn(NULL, to, from, n, NULL); }
char *PQescapeIdentifier(PGconn *c, const char *from, size_t n) { return quote(c, "escape_identifier", from, n, NULL); }
unsigned char *PQescapeBytea(const unsigned char *from, size_t n, size_t *size) { return quote(NULL, "escape_bytea", from, n, size); }

unsigned char *PQescapeByteaConn(PGconn *c, const unsigned char *from, size_t n, size_t *size) {
	return quote(c, "escape_bytea", from, n, size);
}
