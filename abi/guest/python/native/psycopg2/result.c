/* Results. The rows stay in the host's answer, and reading a value runs no Python. */
#include "libpq.h"

enum { STATUS, COLUMNS, ANSWER, ROWS, TAG, COUNT, MESSAGE, FIELDS };
enum { NAME, TABLE, NUMBER, TYPE, SIZE, MODIFIER, FORMAT }; /* of a column */

struct pg_result {
	PyObject *flat;
	int row, column;   /* of the latest value; psycopg2 reads them in order */
	const char *value; /* where its size is */
	char text[];       /* a copy of it that ends with a zero */
};

static PyObject *part(const PGresult *r, int which) { return PyTuple_GET_ITEM(r->flat, which); }

static int int32_at(const char *p) {
	uint32_t n;
	memcpy(&n, p, sizeof n);
	return (int)__builtin_bswap32(n);
}

static const char *row_at(PyObject *flat, int row) {
	return chars(PyTuple_GET_ITEM(flat, ANSWER)) + PyLong_AsLong(PyList_GET_ITEM(PyTuple_GET_ITEM(flat, ROWS), row));
}

PGresult *result(PyObject *flat) {
	if (flat == Py_None) return NULL;
	int longest = 0;
	for (int row = 0; row < Py_SIZE(PyTuple_GET_ITEM(flat, ROWS)); row++) {
		int size = int32_at(row_at(flat, row) - 4);
		longest = Py_MAX(longest, size);
	}
	PGresult *r = malloc(sizeof *r + longest + 1);
	if (!r) {
		Py_DECREF(flat);
		return (PGresult *)PyErr_NoMemory();
	}
	*r = (PGresult){flat, .row = -1};
	return r;
}

void PQclear(PGresult *r) {
	if (r) Py_DECREF(r->flat);
	free(r);
}

/* Goes to a value, and returns its size, or -1 for NULL. */
static int seek(const PGresult *shared, int row, int column) {
	PGresult *r = (PGresult *)shared;
	if (row < 0 || row >= PQntuples(r) || column < 0 || column >= PQnfields(r)) return -1;
	if (row != r->row || column < r->column) {
		r->row = row;
		r->column = 0;
		r->value = row_at(r->flat, row) + 2;
	}
	for (; r->column < column; r->column++) r->value += 4 + Py_MAX(int32_at(r->value), 0);
	return int32_at(r->value);
}

int PQgetisnull(const PGresult *r, int row, int column) { return seek(r, row, column) < 0; }

int PQgetlength(const PGresult *r, int row, int column) {
	int size = seek(r, row, column);
	return Py_MAX(size, 0);
}

char *PQgetvalue(const PGresult *r, int row, int column) {
	int size = seek(r, row, column);
	if (size < 0) return "";
	char *text = memcpy((char *)r->text, r->value + 4, size);
	text[size] = 0;
	return text;
}

static PyObject *of_column(const PGresult *r, int column, int which) {
	return PyTuple_GET_ITEM(PyTuple_GET_ITEM(part(r, COLUMNS), column), which);
}

char *PQfname(const PGresult *r, int column) { return chars(of_column(r, column, NAME)); }
Oid PQftable(const PGresult *r, int column) { return PyLong_AsUnsignedLong(of_column(r, column, TABLE)); }
int PQftablecol(const PGresult *r, int column) { return PyLong_AsLong(of_column(r, column, NUMBER)); }
Oid PQftype(const PGresult *r, int column) { return PyLong_AsUnsignedLong(of_column(r, column, TYPE)); }
int PQfsize(const PGresult *r, int column) { return PyLong_AsLong(of_column(r, column, SIZE)); }
int PQfmod(const PGresult *r, int column) { return PyLong_AsLong(of_column(r, column, MODIFIER)); }
int PQbinaryTuples(const PGresult *r) { return PQnfields(r) && PyLong_AsLong(of_column(r, 0, FORMAT)); }

ExecStatusType PQresultStatus(const PGresult *r) { return r ? PyLong_AsLong(part(r, STATUS)) : PGRES_FATAL_ERROR; }
char *PQresStatus(ExecStatusType status) { return status == PGRES_FATAL_ERROR ? "PGRES_FATAL_ERROR" : "an unexpected status"; }
int PQntuples(const PGresult *r) { return r ? Py_SIZE(part(r, ROWS)) : 0; }
int PQnfields(const PGresult *r) { return r ? Py_SIZE(part(r, COLUMNS)) : 0; }
char *PQcmdStatus(PGresult *r) { return r ? chars(part(r, TAG)) : NULL; }
char *PQcmdTuples(PGresult *r) { return r ? chars(part(r, COUNT)) : ""; }
Oid PQoidValue(const PGresult *r) { return InvalidOid; } /* tables have had no OIDs since PostgreSQL 12 */
char *PQresultErrorMessage(const PGresult *r) { return r ? chars(part(r, MESSAGE)) : ""; }

char *PQresultErrorField(const PGresult *r, int letter) {
	return r ? chars(PyDict_GetItem(part(r, FIELDS), PyLong_FromLong(letter))) : NULL; /* small numbers are immortal */
}
