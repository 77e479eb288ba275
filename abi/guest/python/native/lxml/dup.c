/* WASI has no dup. libxml2 copies a descriptor that it has opened, and closes the two one after the other. */
#include <errno.h>
#include <unistd.h>

enum { MAX_COPIES = 64 };

static int copies[MAX_COPIES], count;

int counted_dup(int fd) {
	if (count == MAX_COPIES) {
		errno = EMFILE;
		return -1;
	}
	return copies[count++] = fd;
}

int counted_close(int fd) {
	for (int i = 0; i < count; i++) {
		if (copies[i] == fd) {
			copies[i] = copies[--count];
			return 0;
		}
	}
	return close(fd);
}
