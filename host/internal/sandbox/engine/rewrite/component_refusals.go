package rewrite

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
)

// refusalError says why a component cannot run, and names the nearest thing that can.
type refusalError string

func (e refusalError) Error() string { return string(e) }

func refusef(format string, args ...any) error { return refusalError(fmt.Sprintf(format, args...)) }

// refuse fails with an error, unless it is nil.
func (r *reader) refuse(err error) {
	if r.err == nil {
		r.err = err
	}
}

const (
	buildFor02 = "build it for WASI 0.2, in Rust with --target wasm32-wasip2"

	errAsync    refusalError = "the component has async functions, which belong to WASI 0.3: " + buildFor02
	errComposed refusalError = "the component is composed of several, each with a memory of its own: " +
		"link their code into one component, or make each a handler"
	errGo refusalError = "this is Go code built for WASI 0.2. Go takes all memory for its own, so no adapter fits beside it: " +
		"build it with guesthand build, or with GOOS=wasip1; the Go SDK has HTTP, SQL and TCP"
	errNameOptions refusalError = "the component's imports or exports have options, which came after WASI 0.2: " + buildFor02
	errProgram     refusalError = "the module is built as a program, and handle cannot be called in one: " +
		"build a library, in Rust as a cdylib, in C with -mexec-model=reactor"
	errUTF16   refusalError = "the component passes strings as UTF-16: generate its bindings with --string-encoding utf8"
	errValues  refusalError = "the component has values or a start function, which are not part of WASI 0.2: " + buildFor02
	errWrapped refusalError = "the linker has wrapped the module into a component, which hides its function handle: " +
		"link with --skip-wit-component, in Rust with -C link-arg=--skip-wit-component"
)

// checkVersion refuses an interface of another WASI than 0.2. A draft is refused later, if one of its functions is used.
func checkVersion(iface string) error {
	name, version, _ := strings.Cut(iface, "@")
	switch {
	case !strings.HasPrefix(name, "wasi:"):
	case strings.HasPrefix(version, "0.3"):
		return refusef("the component uses %.200s, and WASI 0.3 is not supported: %s", iface, buildFor02)
	case strings.HasPrefix(version, "0.2.0-rc-2023") && isWASI(name):
		return refusef("the component uses %.200s, a draft from before WASI 0.2: build it with a newer toolchain", iface)
	}
	return nil
}

// isWASI reports whether an interface is in one of the packages of WASI 0.2.
func isWASI(iface string) bool {
	switch pkg, _, _ := strings.Cut(iface, "/"); pkg {
	case "wasi:cli", "wasi:clocks", "wasi:filesystem", "wasi:http", "wasi:io", "wasi:random", "wasi:sockets":
		return true
	}
	return false
}

// platforms are the hosts that have interfaces of their own, by the beginning of their names.
var platforms = []struct{ prefix, name string }{{"spin:", "Spin"}, {"fermyon:", "Spin"}, {"wasmcloud:", "wasmCloud"}}

func belongsTo(iface string) string {
	for _, p := range platforms {
		if strings.HasPrefix(iface, p.prefix) {
			return "belongs to " + p.name
		}
	}
	return "is not part of WASI 0.2"
}

// substitutes say what to use for an interface, by a word in its name.
var substitutes = []struct {
	words []string
	use   string
}{
	{[]string{"postgres", "sqlite", "sql"}, "use a client library over wasi:sockets, such as Rust's crate postgres"},
	{[]string{"redis", "mqtt"}, "use a client library over wasi:sockets"},
	{[]string{"key-value", "keyvalue"}, "use the stored values of guesthand's SDK"},
	{[]string{"messaging"}, "send messages with guesthand's SDK"},
	{[]string{"config", "variables", "secrets"}, "read settings and secrets from the environment"},
	{[]string{"logging"}, "write the log to standard error"},
	{[]string{"http", "blobstore", "llm"}, "make requests with wasi:http/outgoing-handler"},
}

// unknownImport refuses a function that the adapter does not have.
func unknownImport(iface, function string) error {
	if isWASI(iface) {
		return refusef("the component imports %.200s from %.200s, which this host does not have: it serves WASI 0.2.0 to 0.2.12",
			function, iface)
	}
	use := "import only the interfaces of WASI 0.2, and link other code into the component"
	for _, s := range substitutes {
		if containsAny(iface, s.words) {
			use = s.use
			break
		}
	}
	return refusef("the component imports %.200s, which %s: %s", iface, belongsTo(iface), use)
}

func containsAny(s string, words []string) bool {
	return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(s, word) })
}

// noEntry refuses a component that cannot take messages. exported is one of its exports, or "".
func noEntry(exported string) error {
	const use = "export " + runInterface + ", which reads the message from standard input, or " + serveInterface +
		", which gets it as a POST"
	if exported == "" {
		return refusef("the component exports nothing, so it has no main function or the file is incomplete; it must %s", use)
	}
	if isWASI(exported) {
		return refusef("the component exports %.200s, which cannot take a message: %s", exported, use)
	}
	return refusef("the component exports %.200s, which %s: %s", exported, belongsTo(exported), use)
}

// isGo reports whether a custom section shows that Go or TinyGo has compiled a module.
func isGo(name string, content []byte) bool {
	return name == "go:buildid" || name == "producers" &&
		(bytes.Contains(content, []byte("\x02Go")) || bytes.Contains(content, []byte("\x06TinyGo")))
}
