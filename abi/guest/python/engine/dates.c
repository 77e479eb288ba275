/* Local time and strftime as on Linux, linked with --wrap. WASI's C library knows only UTC, and its strftime returns
 * an empty text if the format has anything beyond POSIX. */
#include "runtime.h"

#include <ctype.h>
#include <errno.h>
#include <stdbool.h>
#include <time.h>
#include <wchar.h>

static PyObject *zone; /* NULL: UTC */

/* set_zone(function) sets the local zone. For seconds since 1970, the function returns the offset in seconds, whether
 * it is summer time, and the abbreviation. None means UTC. */
PyObject *set_zone(PyObject *self, PyObject *function) {
	Py_XSETREF(zone, function == Py_None ? NULL : Py_NewRef(function));
	Py_RETURN_NONE;
}

struct tm *__wrap_localtime_r(const time_t *t, struct tm *tm) {
	static PyObject *answer; /* owns the abbreviation */
	if (!zone) return gmtime_r(t, tm);
	int offset, summer;
	const char *name;
	Py_XSETREF(answer, PyObject_CallFunction(zone, "L", (long long)*t));
	if (!answer || !PyArg_ParseTuple(answer, "ips", &offset, &summer, &name)) {
		PyErr_Clear(); /* the caller raises errno */
		errno = EOVERFLOW;
		return NULL;
	}
	if (!gmtime_r(&(time_t){*t + offset}, tm)) return NULL;
	tm->tm_gmtoff = offset;
	tm->tm_isdst = summer;
	tm->tm_zone = name;
	return tm;
}

time_t __wrap_mktime(struct tm *tm) {
	if (!zone) return timegm(tm);
	enum { day = 86400 };
	struct tm found = *tm;
	time_t wall = timegm(&found);
	/* The offset of the day before holds, unless the clocks have changed since. */
	struct tm before, after;
	if (!__wrap_localtime_r(&(time_t){wall - day}, &before)) return -1;
	if (!__wrap_localtime_r(&(time_t){wall - before.tm_gmtoff}, &after)) return -1;
	if (!__wrap_localtime_r(&(time_t){wall - after.tm_gmtoff}, &found)) return -1;
	/* A caller that says whether it is summer time gets the offset of the nearest such time. */
	struct tm near = found;
	for (int i = 2; tm->tm_isdst >= 0 && near.tm_isdst != !!tm->tm_isdst && i < 16; i++) {
		if (!__wrap_localtime_r(&(time_t){wall + (i % 2 ? -30 : 30) * (i / 2) * day}, &near)) return -1;
		if (near.tm_isdst == !!tm->tm_isdst) found = near;
	}
	time_t t = wall - found.tm_gmtoff;
	return __wrap_localtime_r(&t, tm) ? t : -1;
}

/* What a directive stands for, before its flags apply. */
struct field {
	char text[80];
	int width;
	char pad;
};

static bool number(struct field *f, long long n, int width, char pad) {
	snprintf(f->text, sizeof f->text, "%lld", n);
	f->width = width;
	f->pad = pad;
	return true;
}

/* Fills in the field for a directive's letter, or returns false if there is no such directive. */
static bool convert(struct field *f, wchar_t letter, const struct tm *tm) {
	long long year = tm->tm_year + 1900LL;
	struct tm copy = *tm;
	switch (letter) {
	case 'k': return number(f, tm->tm_hour, 2, ' ');
	case 'l': return number(f, (tm->tm_hour + 11) % 12 + 1, 2, ' ');
	case 'e': return number(f, tm->tm_mday, 2, ' ');
	case 'j': return number(f, tm->tm_yday + 1, 3, '0');
	case 's': return number(f, __wrap_mktime(&copy), 1, ' ');
	case 'Y': return number(f, year, 1, '0');
	case 'P': strcpy(f->text, tm->tm_hour < 12 ? "am" : "pm"); return true;
	case 'Z':
		if (!copy.tm_zone && copy.tm_isdst >= 0) __wrap_mktime(&copy);
		snprintf(f->text, sizeof f->text, "%s", copy.tm_zone ? copy.tm_zone : "");
		return true;
	}
	bool two_digits = wcschr(L"CdgHImMSUVWy", letter), digits = two_digits || wcschr(L"Guw", letter);
	if (!letter || !(digits || wcschr(L"aAbBcDFhnprRtTxXz%", letter))) return false;
	strftime(f->text, sizeof f->text, (char[]){'%', (char)letter, 0}, tm);
	return !digits || number(f, atoll(f->text), two_digits ? 2 : 1, '0');
}

size_t __wrap_wcsftime(wchar_t *out, size_t size, const wchar_t *format, const struct tm *tm) {
	size_t n = 0;
	while (*format && n < size) {
		if (*format != '%') {
			out[n++] = *format++;
			continue;
		}
		const wchar_t *p = format + 1;
		wchar_t pad = 0;
		bool upper = false, swap = false;
		for (; *p && wcschr(L"_-0^#", *p); p++) {
			if (*p == '^') upper = true;
			else if (*p == '#') swap = true;
			else pad = *p;
		}
		size_t width = 0;
		for (; *p >= '0' && *p <= '9'; p++) width = Py_MIN(width * 10 + *p - '0', size);
		if (*p == 'E' || *p == 'O') p++;
		struct field f = {.pad = ' '};
		if (!convert(&f, *p, tm)) { /* it stays as it is written */
			out[n++] = *format++;
			continue;
		}
		format = p + 1;
		if (pad != '-') width = Py_MAX(width, (size_t)f.width);
		if (pad) f.pad = pad == '0' ? '0' : ' ';
		bool lower = *p == 'P' || (swap && wcschr(L"pZ", *p));
		upper = upper || (swap && wcschr(L"aAbBh", *p));
		const char *c = f.text;
		if (*c == '-' && f.pad == '0') out[n++] = *c++;
		for (size_t i = strlen(f.text); i < width && n < size; i++) out[n++] = f.pad;
		for (; *c && n < size; c++) out[n++] = lower ? tolower(*c) : upper ? toupper(*c) : (unsigned char)*c;
	}
	if (n == size) return 0;
	out[n] = 0;
	return n;
}
