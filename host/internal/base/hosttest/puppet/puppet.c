// Puppet is a handler that does what its payload says, for tests. Hundreds of hosts load it, so it is written in C: a
// module in Go is a hundred times as large. `make guests` builds it.
//
// The payload is a list of steps with "|" between them. The first run does the first step, the second run the second
// one, and so on; all later runs do the last step. The steps are:
//
//   N            return N (any number)
//   N DELAY      return outcome code N with a delay in milliseconds
//   trap         crash
//   loop         never return
//   sleep MS     sleep, then return 0
//   hang         log "puppet hangs", then sleep for an hour
//   exit N       call proc_exit(N)
//   state        return 1 with one more byte of state, 0 once there are three
//   give-way N   wait until less than a minute remains, write three bytes of state, return N
//   headers      return 0 with the message's headers as the result: NAME=VALUE lines
//
// In a step, text after ";" becomes the error text.
#define _GNU_SOURCE
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define HOST(name) __attribute__((import_module("guesthand_v1"), import_name(#name))) name
int32_t HOST(payload_size)(void);
int32_t HOST(payload_read)(char *dst, size_t len, size_t offset);
int32_t HOST(attribute_read)(const char *name, size_t name_len, char *dst, size_t len);
int32_t HOST(error_write)(const char *text, size_t len);
int32_t HOST(result_write)(const char *text, size_t len);
int32_t HOST(state_read)(char *dst, size_t len);
int32_t HOST(state_write)(const char *state, size_t len);
int64_t HOST(remaining)(void);
void HOST(log_write)(int32_t level, const char *text, size_t len);

#define TEXT(s) s, strlen(s)

static _Noreturn void crash(const char *why) {
	error_write(TEXT(why));
	abort();
}

// room returns zeroed memory for a string of this length.
static char *room(size_t len) {
	char *text = calloc(len + 1, 1);
	if (!text) crash("puppet: out of memory");
	return text;
}

// attribute returns the value of the attribute whose name has these two parts, or "". The caller frees it.
static char *attribute(const char *prefix, const char *rest) {
	char *name = room(strlen(prefix) + strlen(rest));
	strcpy(stpcpy(name, prefix), rest);
	int32_t len = attribute_read(TEXT(name), NULL, 0);
	char *value = room(len < 0 ? 0 : len);
	if (len > 0) attribute_read(TEXT(name), value, len);
	free(name);
	return value;
}

static void write_headers(void) {
	char *names = attribute("headers", "");
	for (char *name = strtok(names, "\n"); name; name = strtok(NULL, "\n")) {
		char *value = attribute("header.", name);
		result_write(TEXT(name));
		result_write(TEXT("="));
		result_write(TEXT(value));
		result_write(TEXT("\n"));
		free(value);
	}
	free(names);
}

static const char spaces[] = " \t\r\n";

static char *next_word(void) { return strtok(NULL, spaces); }

static int is(const char *word, const char *wanted) { return word && strcmp(word, wanted) == 0; }

static int64_t number(const char *word) {
	if (!word) return 0;
	char *end;
	int64_t n = strtoll(word, &end, 10);
	if (*end) crash("puppet: not a number");
	return n;
}

static void nap(int64_t ms) { nanosleep(&(struct timespec){ms / 1000, ms % 1000 * 1000000}, NULL); }

// act does the step that begins with this word.
static int64_t act(const char *word) {
	char state[8] = {0};
	if (is(word, "trap")) crash("puppet: trap");
	if (is(word, "exit")) _Exit(number(next_word()));
	if (is(word, "loop")) {
		for (;;) {}
	}
	if (is(word, "sleep")) {
		nap(number(next_word()));
		return 0;
	}
	if (is(word, "hang")) {
		log_write(4, TEXT("puppet hangs"));
		nap(3600000);
		crash("puppet: woke up");
	}
	if (is(word, "give-way")) {
		while (remaining() > 60000) nap(10);
		state_write(state, 3);
		return act(next_word());
	}
	if (is(word, "state")) {
		int32_t len = state_read(state, sizeof state);
		if (len == 3) return 0;
		state_write(state, len + 1);
		return 1;
	}
	return number(word) | (uint64_t)number(next_word()) << 8;
}

__attribute__((export_name("handle"))) int64_t handle(void) {
	char *payload = room(payload_size()), *attempt = attribute("attempt", "");
	payload_read(payload, payload_size(), 0);
	char *step = payload, *end = payload + payload_size(), *bar; // a step may contain zero bytes
	for (int64_t n = number(attempt); (bar = memchr(step, '|', end - step)) && n > 1; n--) step = bar + 1;
	if (bar) *(end = bar) = 0;
	char *text = memchr(step, ';', end - step);
	if (text) {
		*text++ = 0;
		error_write(text, end - text);
	}
	int64_t outcome = 0;
	char *word = strtok(step, spaces);
	if (is(word, "headers")) {
		write_headers();
	} else {
		result_write(TEXT("attempt "));
		result_write(TEXT(attempt));
		outcome = act(word);
	}
	free(payload);
	free(attempt);
	return outcome;
}
