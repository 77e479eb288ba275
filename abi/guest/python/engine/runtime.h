/* The parts of the module _guesthand that are not in runtime.c. */
#include <Python.h>

PyObject *run_thread(PyObject *self, PyObject *args);
PyObject *leave_thread(PyObject *self, PyObject *unused);
PyObject *reenter_thread(PyObject *self, PyObject *unused);
PyObject *make_immortal(PyObject *self, PyObject *args);
PyObject *fill_gaps(PyObject *self, PyObject *bytes);
PyObject *set_zone(PyObject *self, PyObject *function);

void draw_hash_secret(void); /* hashes.c */
