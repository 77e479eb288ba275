/* The hashes of texts and bytes. Linked with --wrap.
 *
 * Python keys them with a secret, so that a sender cannot choose names that collide. Handlers share the first part of the
 * start, but each needs a secret of its own. The dicts of that part would lose their keys if the hashes changed. So the names
 * that it has hashed keep their hashes, and all others get the handler's secret.
 *
 * A kept name is known by 64 bits of a hash with a public key. To find one more name with the bits of a kept one takes about
 * 2^49 tries. */
#define Py_BUILD_CORE
#include "runtime.h"

#include <stdbool.h>
#include <stdlib.h>
#include <unistd.h>

#include "internal/pycore_pyhash.h"

static bool has_secret;
/* A set with linear probing. 0 marks a free place, and the size is a power of two. */
static uint64_t *kept;
static size_t kept_size, kept_count;

static uint64_t *place_of(uint64_t hash) {
	size_t at = hash & (kept_size - 1);
	while (kept[at] && kept[at] != hash) at = (at + 1) & (kept_size - 1);
	return &kept[at];
}

static void grow(void) {
	uint64_t *old = kept;
	size_t old_size = kept_size;
	kept_size = old_size ? 2 * old_size : 1 << 15;
	kept = calloc(kept_size, sizeof *kept);
	if (!kept) __builtin_trap(); /* so the host can report memory as the cause */
	for (size_t i = 0; i < old_size; i++)
		if (old[i]) *place_of(old[i]) = old[i];
	free(old);
}

static void keep(uint64_t hash) {
	if (2 * kept_count >= kept_size) grow();
	uint64_t *place = place_of(hash);
	if (!*place) kept_count++;
	*place = hash;
}

Py_hash_t __real__Py_HashBytes(const void *, Py_ssize_t);
Py_hash_t __wrap__Py_HashBytes(const void *text, Py_ssize_t len) {
	static Py_ssize_t longest_kept; /* a longer text need not be hashed twice */
	if (len == 0 || (has_secret && len > longest_kept)) return __real__Py_HashBytes(text, len);
	uint64_t hash = _Py_KeyedHash(0, text, len) | 1ULL << 63;
	if (!has_secret) {
		keep(hash);
		if (len > longest_kept) longest_kept = len;
	} else if (!*place_of(hash)) {
		return __real__Py_HashBytes(text, len);
	}
	return (Py_hash_t)hash == -1 ? -2 : (Py_hash_t)hash;
}

/* Gives the handler its secret, which also keys the hash tables of the XML parser. */
void draw_hash_secret(void) {
	if (getentropy(&_Py_HashSecret, sizeof _Py_HashSecret)) __builtin_trap();
	has_secret = true;
}
