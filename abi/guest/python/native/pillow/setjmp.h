/* WebAssembly without exceptions has no longjmp. Pillow and FreeType use it to give up on a damaged file, so here such
 * a file ends the run. The host shows the last lines of standard error. */
#pragma once
#include <stdio.h>

typedef int jmp_buf[1];

#define setjmp(buffer) 0

static inline _Noreturn void longjmp(jmp_buf buffer, int value) {
#ifdef FT2_BUILD_LIBRARY
	fputs("Pillow: the font is damaged, or the text is too large\n", stderr);
#else
	fputs("Pillow: the JPEG image is damaged or of an unsupported kind\n", stderr);
#endif
	__builtin_trap();
}
