/* The requests of ../order in C, as a native module or as a command. */
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "../../../../../../abi/guest/c/guesthand.h"

static gh_outcome handle(void) {
	const char *steps[] = {"charge", "reserve", "pack", "label", "mail"};
	char order[64] = {0}, shop[64], url[128], body[256];
	gh_payload(order, sizeof order - 1, 0);
	gh_attribute("config.shop", shop, sizeof shop);
	for (int i = 0; i < 5; i++) {
		struct timespec now;
		unsigned dice;
		if (clock_gettime(CLOCK_REALTIME, &now) || getentropy(&dice, sizeof dice)) return gh_error("no clock or no random numbers");
		snprintf(url, sizeof url, "%s/%s", shop, steps[i]);
		int len = snprintf(body, sizeof body, "%s at %ld %u", order, now.tv_nsec, dice);
		gh_outcome o = gh_response(gh_fetch("POST", url, NULL, 0, body, len));
		if (gh_failed(o)) return o;
	}
	return gh_ok();
}

#ifdef COMMAND
GH_COMMAND(handle)
#else
GH_HANDLER(handle)
#endif
