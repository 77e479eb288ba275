/* iconv over Python's codecs, through _iconv.py. The C library's own writes "*" for a letter that the encoding lacks, and
 * cannot write Chinese or Korean. libxml2 does UTF-8, UTF-16 and Latin-1 without it. */
#include <Python.h>
#include <errno.h>
#include <iconv.h>

/* lxml gives up the interpreter's lock while it parses, and may have raised an exception already. */
struct visit {
	PyGILState_STATE lock;
	PyObject *raised;
};

static struct visit enter(void) {
	PyGILState_STATE lock = PyGILState_Ensure();
	return (struct visit){lock, PyErr_GetRaisedException()};
}

static void leave(struct visit v, int error) {
	if (PyErr_Occurred()) PyErr_WriteUnraisable(NULL); /* libxml2 fails too, but cannot say why */
	PyErr_SetRaisedException(v.raised);
	PyGILState_Release(v.lock);
	errno = error;
}

iconv_t iconv_open(const char *to, const char *from) {
	struct visit v = enter();
	PyObject *module = PyImport_ImportModule("_iconv");
	PyObject *converter = module ? PyObject_CallMethod(module, "find", "yy", to, from) : NULL;
	Py_XDECREF(module);
	leave(v, converter ? EINVAL : ENOMEM);
	return converter && converter != Py_None ? converter : (iconv_t)-1;
}

size_t iconv(iconv_t converter, char **in, size_t *in_left, char **out, size_t *out_left) {
	if (!in || !*in) return 0;
	struct visit v = enter();
	PyObject *result = PyObject_CallFunction(converter, "Nn", PyMemoryView_FromMemory(*in, *in_left, PyBUF_READ), *out_left);
	Py_ssize_t used, size;
	const char *data;
	int error = ENOMEM;
	if (result && PyArg_ParseTuple(result, "ny#i", &used, &data, &size, &error)) {
		memcpy(*out, data, size);
		*in += used;
		*in_left -= used;
		*out += size;
		*out_left -= size;
	}
	Py_XDECREF(result);
	leave(v, error);
	return error ? -1 : 0;
}

int iconv_close(iconv_t converter) {
	struct visit v = enter();
	Py_DECREF(converter);
	leave(v, errno);
	return 0;
}
