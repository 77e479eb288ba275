// The actor is the one handler of the swarm. It carries out the steps in its payload, and logs what it does, so that the test knows
// each run without asking the host. `make guests` builds it.
//
// A step is a letter, a number, the lengths of two texts, a line feed, and the texts: "s0 6 2\nq workhi". message_test.go makes them.
// The custom section "version" names the module's version. The version "bad" fails each run. A payload in JSON is a letter for on_dead.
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
void HOST(log_write)(int32_t level, const char *text, size_t len);
int32_t HOST(kv_put)(const char *key, size_t key_len, const char *value, size_t value_len, int64_t ttl);
int32_t HOST(message_send)(const char *head, size_t head_len, const char *body, size_t body_len);
int32_t HOST(signal_await)(const char *name, size_t name_len, char *dst, size_t len, int64_t timeout);
int32_t HOST(call_start)(const char *name, size_t name_len, const char *target, size_t target_len, const char *body, size_t body_len,
	int64_t ms);
int32_t HOST(call_wait)(int32_t id, char *dst, size_t len);

#define TEXT(s) s, strlen(s)

enum { SUCCESS = 0, RETRY = 1, DELAY = 11, PERMANENT = 12, TIMED_OUT = -6, LINE = 1024 };

static const char *name = "";

// attribute returns "" for one that is absent. Each run has a fresh memory, so nothing is freed.
static char *attribute(const char *which) {
	char *value = calloc(LINE, 1);
	attribute_read(TEXT(which), value, LINE - 1);
	return value;
}

static char *join(const char *a, const char *b) { return strcat(strcpy(malloc(strlen(a) + strlen(b) + 1), a), b); }

// tell_of logs an event for parseEvent. The host would hide the secret, so the line has a letter for each of its bytes.
static void tell_of(const char *what, const char *id, const char *replays) {
	char *secret = attribute("secret.TOKEN");
	memset(secret, 'x', strlen(secret));
	const char *fields[] = {what, name, id, attribute("section.version"), replays, attribute("header.Schedule-Time"), secret};
	char *line = "actor";
	for (size_t i = 0; i < sizeof fields / sizeof *fields; i++) line = join(join(line, "|"), fields[i]);
	log_write(0, TEXT(line));
}

static void tell(const char *what) { tell_of(what, attribute("id"), attribute("header.Guesthand-Replays")); }

static int64_t end(const char *what, int64_t outcome) {
	tell(what);
	if (outcome == SUCCESS) result_write(TEXT(name));
	if (outcome != SUCCESS) error_write(TEXT(join(join(what, " "), name)));
	return outcome;
}

static char *take(char **at, size_t len) {
	char *text = memcpy(calloc(len + 1, 1), *at, len);
	*at += len;
	return text;
}

// between returns the text after the first opening, up to one of the characters in ends.
static char *between(const char *text, const char *opening, const char *ends) {
	char *at = strstr(text, opening);
	if (!at) abort();
	at += strlen(opening);
	return take(&at, strcspn(at, ends));
}

// bury logs a letter as an event of the message that has died. That message's first step has its name.
static int64_t bury(const char *letter) {
	char *payload = between(letter, "\"payload\":\"n0 ", "\""), *replays = between(letter, "\"replays\":", ","), *at = strstr(payload, "\\n") + 2;
	name = take(&at, atol(payload));
	tell_of("buried", between(letter, "\"id\":\"", "\""), atol(replays) ? replays : "");
	return SUCCESS;
}

__attribute__((export_name("handle"))) int64_t handle(void) {
	char *at = calloc(payload_size() + 1, 1), *cohort = calloc(LINE, 1);
	payload_read(at, payload_size(), 0);
	if (*at == '{') return bury(at);
	while (*at) {
		char letter = *at++;
		long n = strtol(at, &at, 10), a_len = strtol(at, &at, 10), b_len = strtol(at, &at, 10);
		at++;
		char *a = take(&at, a_len), *b = take(&at, b_len);
		int32_t answer = 0;
		switch (letter) {
		case 'n':
			name = a;
			tell("began");
			if (strcmp(attribute("section.version"), "bad") == 0) return end("failed", RETRY);
			break;
		case 'w':
			nanosleep(&(struct timespec){n / 1000, n % 1000 * 1000000}, NULL);
			break;
		case 'f':
			if (atol(attribute("failures")) < n) return end("failed", RETRY);
			break;
		case 'l':
			if (atol(attribute("delays")) == 0) return end("delayed", DELAY | (int64_t)n << 8);
			break;
		case 'd':
			if (atol(attribute("header.Guesthand-Replays")) < n) return end("dead", PERMANENT);
			break;
		case 'k':
			answer = kv_put(TEXT(a), TEXT(b), 0);
			break;
		case 'a':
			if ((answer = signal_await(TEXT(a), NULL, 0, n)) == TIMED_OUT) {
				tell("unsignalled");
				answer = 0;
			}
			break;
		case 'c':
			answer = call_wait(call_start(TEXT("cohort_open"), TEXT(a), TEXT(b), 0), cohort, LINE - 1);
			break;
		case 'm':
			a = join(join(a, "\nGuesthand-Cohort: "), cohort);
			__attribute__((fallthrough));
		case 's':
			answer = message_send(TEXT(a), TEXT(b));
			break;
		default:
			abort();
		}
		if (answer < 0) return end("refused", RETRY);
	}
	return end("succeeded", SUCCESS);
}
