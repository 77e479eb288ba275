// Package crash turns what a failed guest leaves behind into words for its author: the messages and stack traces of
// language runtimes, and wazero's traps.
package crash

import (
	"slices"
	"strings"
	"unicode"
)

// maxFrames is how many calls of a stack are kept with a failed run.
const maxFrames = 12

// cause is why a guest got an error with the text answer.
type cause struct{ answer, why string }

// lacks are errors of libraries that read like a broken network or a wrong name, but mean that a handler has no
// sockets and no files. Only Go for WASI writes "Connection" with a capital.
var lacks = []cause{
	{":53: write: Connection reset by peer", noSockets},
	{": connect: Connection refused", noSockets},
	{"tls: failed to verify certificate: x509: certificate signed by unknown authority",
		"the host checks certificates; leave RootCAs nil, and name the file in tcp.roots"},
	{"unknown time zone ", `Go needs import _ "time/tzdata" for time zones`},
	{"OS can't spawn worker thread", "a handler has no threads, which tokio needs to look up a name; " +
		"connect to an address, which is 127.0.54.32 for the handler's database"},
}

const noSockets = "a handler has no sockets; for PostgreSQL, import guestdb and use the database's name with port 5432; " +
	"for other servers, import guestnet and list them in tcp.allow; " +
	"for a direct call of a transport's RoundTrip, use guesthttp.Route; " +
	"for net/http, import guesthttp"

// Explain adds the reason to a guest's error text, if the text has the answer that the host gave for that reason, or
// an error that misleads. why may be "".
func Explain(text, answer, why string) string {
	for _, c := range append([]cause{{answer, why}}, lacks...) {
		if c.why != "" && strings.Contains(text, c.answer) {
			return text + " (" + c.why + ")"
		}
	}
	return text
}

// Begins reports whether a language runtime starts its crash message with this line.
func Begins(line string) bool {
	return strings.HasPrefix(line, "panic:") || strings.HasPrefix(line, "fatal error:") ||
		strings.Contains(line, "panicked at")
}

// IsFrame reports whether a line belongs to a stack trace of JavaScript, Java, .NET or Ruby. Such lines follow
// the message and are indented.
func IsFrame(line string) bool {
	text := strings.TrimLeft(line, " \t")
	return text != line &&
		(strings.HasPrefix(text, "at ") || strings.HasPrefix(text, "from ") || strings.HasPrefix(text, "... "))
}

// Named returns one of the environment variables that an error text names, or "". A name in lower case could be
// any word, so it counts only in quotes.
func Named(text string, variables []string) string {
	if len(variables) == 0 {
		return ""
	}
	words := strings.FieldsFunc(text, func(r rune) bool { return r != '_' && !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	for _, name := range slices.Backward(variables) {
		if strings.Contains(text, "'"+name+"'") {
			return name
		}
	}
	for _, word := range words { // of several, the first is the usual one
		if word == strings.ToUpper(word) && slices.Contains(variables, word) {
			return word
		}
	}
	return ""
}
