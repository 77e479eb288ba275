#include "guesthand.h"

#include <string.h>

static int collatz(volatile int n) {
	while (n != 77777) n = n % 2 ? 3 * n + 1 : n / 2;
	return n;
}

static int reserve(int n) { return strlen((char *)0x7fff0000 + n); }

static gh_outcome handle(void) {
	int n = gh_payload_size();
	return gh_result((n == 4 ? collatz(n) : reserve(n)) ? "yes" : "no");
}

GH_HANDLER(handle)
