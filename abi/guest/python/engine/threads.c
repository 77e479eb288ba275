/* Threads that take turns on one stack. lib/_threads.py decides whose turn it is.
 *
 * WebAssembly cannot switch stacks. But when one Python function calls another, CPython only links two frames on the
 * heap. So a thread with no C function between its frames can wait: we unlink the frames, and link them again later. */
#define Py_BUILD_CORE
#include "runtime.h"

#include "internal/pycore_frame.h"
#include "internal/pycore_lock.h"

struct thread {
	PyThreadState *state;
	unsigned long ident;
	_PyInterpreterFrame *innermost, *outermost; /* while it waits */
};

static struct thread main_thread = {.ident = 1}, *current = &main_thread;

unsigned long __wrap_PyThread_get_thread_ident(void) { return current->ident; }
unsigned long long __wrap_PyThread_get_thread_ident_ex(void) { return current->ident; }

/* run_thread(thread, ident, function) calls the function in a thread, or in a new one if thread is None. It returns
 * the thread for the next call if it has left, and None if it has ended. */
PyObject *run_thread(PyObject *self, PyObject *args) {
	PyObject *capsule, *function;
	unsigned long ident;
	if (!PyArg_ParseTuple(args, "OkO", &capsule, &ident, &function)) return NULL;
	struct thread *t = capsule == Py_None ? PyMem_RawCalloc(1, sizeof *t) : PyCapsule_GetPointer(capsule, "thread");
	if (!t) return PyErr_Occurred() ? NULL : PyErr_NoMemory();
	PyThreadState *caller = PyThreadState_Get();
	if (!t->state && !(t->state = PyThreadState_New(caller->interp))) {
		PyMem_RawFree(t);
		return PyErr_NoMemory();
	}
	t->state->thread_id = t->ident = ident;
	t->state->c_recursion_remaining = caller->c_recursion_remaining; /* they share the stack */

	struct thread *before = current;
	current = t;
	PyThreadState_Swap(t->state);
	Py_XDECREF(PyObject_CallNoArgs(function));
	PyObject *error = PyErr_GetRaisedException();
	int ended = !t->innermost;
	if (ended) PyThreadState_Clear(t->state);
	current = before;
	PyThreadState_Swap(caller);
	if (ended) {
		PyThreadState_Delete(t->state);
		PyMem_RawFree(t);
	}
	if (error) {
		PyErr_SetRaisedException(error);
		return NULL;
	}
	return ended ? Py_None : PyCapsule_New(t, "thread", NULL);
}

/* leave_thread() makes the calling function return to run_thread instead of its caller. It returns False, and does
 * nothing, in the main thread and if a C function is in between. */
PyObject *leave_thread(PyObject *self, PyObject *unused) {
	_PyInterpreterFrame *frame = PyThreadState_Get()->current_frame, *outermost = frame;
	while (outermost->previous->owner != FRAME_OWNED_BY_CSTACK) outermost = outermost->previous;
	_PyInterpreterFrame *entry = outermost->previous;
	if (current == &main_thread || entry->previous || outermost == frame) Py_RETURN_FALSE;
	current->innermost = frame->previous;
	current->outermost = outermost;
	outermost->previous = NULL;
	frame->previous = entry;
	Py_RETURN_TRUE;
}

/* reenter_thread() makes the calling function, which run_thread has called, return to where the thread has left. */
PyObject *reenter_thread(PyObject *self, PyObject *unused) {
	if (!current->innermost) return PyErr_Format(PyExc_RuntimeError, "the thread has not left");
	_PyInterpreterFrame *frame = PyThreadState_Get()->current_frame;
	current->outermost->previous = frame->previous;
	frame->previous = current->innermost;
	current->innermost = current->outermost = NULL;
	Py_RETURN_TRUE;
}

/* ---- Locks, linked with --wrap. While one is taken, other threads must run. */

PyLockStatus __real__PyMutex_LockTimed(PyMutex *, PyTime_t, _PyLockFlags);

static PyObject *mutex_is_free(PyObject *address, PyObject *unused) {
	return PyBool_FromLong(!PyMutex_IsLocked(PyLong_AsVoidPtr(address)));
}

static PyObject *lock_is_free(PyObject *address, PyObject *unused) {
	PyThread_type_lock lock = PyLong_AsVoidPtr(address);
	if (PyThread_acquire_lock_timed(lock, 0, 0) != PY_LOCK_ACQUIRED) Py_RETURN_FALSE;
	PyThread_release_lock(lock);
	Py_RETURN_TRUE;
}

/* Waits until a lock is free or the time is over. It returns 0 after an exception. */
static int await_lock(PyMethodDef *is_free, void *lock, PyTime_t timeout) {
	PyObject *address = PyLong_FromVoidPtr(lock);
	PyObject *ready = address ? PyCFunction_New(is_free, address) : NULL;
	PyObject *threads = ready ? PyImport_ImportModule("_threads") : NULL;
	PyObject *done = threads ? PyObject_CallMethod(threads, "wait", "Od", ready, PyTime_AsSecondsDouble(timeout)) : NULL;
	Py_XDECREF(address);
	Py_XDECREF(ready);
	Py_XDECREF(threads);
	Py_XDECREF(done);
	return done != NULL;
}

/* threading.Lock. The interpreter's own mutexes do not handle signals. */
PyLockStatus __wrap__PyMutex_LockTimed(PyMutex *m, PyTime_t timeout, _PyLockFlags flags) {
	static PyMethodDef is_free = {"is_free", mutex_is_free, METH_NOARGS};
	if (!(flags & _PY_LOCK_HANDLE_SIGNALS)) return __real__PyMutex_LockTimed(m, timeout, flags);
	if (timeout && PyMutex_IsLocked(m) && !await_lock(&is_free, m, timeout)) return PY_LOCK_INTR;
	return __real__PyMutex_LockTimed(m, 0, flags);
}

/* threading.RLock */
PyLockStatus __wrap_PyThread_acquire_lock_timed_with_retries(PyThread_type_lock lock, PyTime_t timeout) {
	static PyMethodDef is_free = {"is_free", lock_is_free, METH_NOARGS};
	PyLockStatus status = PyThread_acquire_lock_timed(lock, 0, 0);
	if (status == PY_LOCK_ACQUIRED || !timeout) return status;
	return await_lock(&is_free, lock, timeout) ? PyThread_acquire_lock_timed(lock, 0, 0) : PY_LOCK_INTR;
}

/* A Condition that takes its RLock back, or a buffered file. Both have given up the interpreter's lock. */
int __wrap_PyThread_acquire_lock(PyThread_type_lock lock, int wait) {
	if (PyThread_acquire_lock_timed(lock, 0, 0) == PY_LOCK_ACQUIRED) return 1;
	if (!wait) return 0;
	PyGILState_STATE state = PyGILState_Ensure();
	PyLockStatus status = __wrap_PyThread_acquire_lock_timed_with_retries(lock, -1);
	PyGILState_Release(state);
	return status == PY_LOCK_ACQUIRED;
}
