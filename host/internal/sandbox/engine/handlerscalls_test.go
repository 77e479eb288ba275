package engine_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
)

// abilities are the rows of the table of capabilities in docs/reference/languages.md. Each call of the host must be in one.
var abilities = []struct{ name, calls string }{
	{"[requests](../handlers/http.md)", "http_start"},
	{"[bodies in pieces](../handlers/http.md#large-bodies-and-streams)", "http_read http_upload http_write http_close"},
	{"the rest of a body at once", "http_read_all"},
	{"[values](../handlers/stored-values.md)", "kv_get kv_put kv_create kv_delete"},
	{"[changes after the verdict](../../abi/ABI.md#values)", "kv_put_after kv_expire_after"},
	{"[follow-up messages](../handlers/follow-ups.md)", "message_send"},
	{"sending at once", "message_flush"},
	{"[cohorts](../sending/cohorts.md)", "cohort_open cohort_members"},
	{"[progress](../sending/messages.md#progress)", "run_progress"},
	{"[signals](../handlers/durable-runs.md)", "signal_await"},
	{"[SQL](../handlers/postgresql.md)", "sql_send"},
	{"turns of several SQL connections", "sql_turn"},
	{"[TCP](../handlers/tcp.md)", "tcp_connect tcp_read tcp_write tcp_shutdown tcp_close tcp_error"},
	{"TLS by the host for TCP", "tcp_tls"},
	{"the list of TCP servers", "tcp_allowed"},
	{"noting a TCP error that the handler has missed", "tcp_unseen"},
	{"[lookups](handlers.md#lookups)", "dns_lookup"},
}

// notedOnly are the names under which the host notes the parts of sql_send. No guest calls them.
var notedOnly = []string{"sql", "sql_describe"}

// sdkSources are the columns of the table, with the files and folders that run inside a handler.
var sdkSources = []struct {
	title string
	paths []string
}{
	{"Go", []string{"../../../../abi/guest/go"}},
	{"JavaScript", []string{"../../../../abi/guest/javascript/engine", "../../../../abi/guest/javascript/stdlib/src"}},
	{"Python", []string{"../../../../abi/guest/python/engine", "../../../../abi/guest/python/lib", "../../../../abi/guest/python/stdlib"}},
	{"Rust, wasip2", []string{"../../../../abi/guest/rust/guesthand.rs", "internal/wasip2"}},
	{"Rust, wasip1", []string{"../../../../abi/guest/rust/guesthand.rs"}},
	{"C", []string{"../../../../abi/guest/c"}},
	{"AssemblyScript", []string{"../../../../abi/guest/assemblyscript"}},
	{"Zig", []string{"../../../../abi/guest/zig"}},
}

var (
	sdkSource = regexp.MustCompile(`\.(go|c|h|js|cjs|py|rs|ts|zig)$`)
	standIn   = regexp.MustCompile(`test|_other\.go$|^client$|^target$`) // files and folders that no handler has
	comment   = regexp.MustCompile(`(?m)^\s*(//[ /!]|/\*|\* |# ).*`)
	// JavaScript's sockets pass the part after tcp_ to these functions.
	tcpVerb = regexp.MustCompile(`\b(?:begin|ask|call)\("(\w+)"`)
)

// sdkCode returns the sources below the paths, without their comments.
func sdkCode(t *testing.T, paths []string) string {
	var code strings.Builder
	for _, root := range paths {
		err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
			switch {
			case err == nil && d.IsDir() && standIn.MatchString(d.Name()):
				return fs.SkipDir
			case err != nil || d.IsDir() || standIn.MatchString(d.Name()) || !sdkSource.MatchString(path):
				return err
			}
			text, err := os.ReadFile(path)
			if d.Name() == "tcp.cjs" {
				text = tcpVerb.ReplaceAll(text, []byte(" tcp_$1 "))
			}
			code.Write(comment.ReplaceAll(text, nil))
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return code.String()
}

// reach says how an SDK reaches calls. TestCallOfEachSDK shows that the generic call works in each.
func reach(words map[string]bool, calls []string) string {
	switch {
	case !slices.ContainsFunc(calls, func(call string) bool { return !words[call] }):
		return "yes"
	case words["call_start"] && words["call_wait"] && calls[0] != "http_start":
		return "call"
	}
	return "no"
}

// Each call of each capability is in a row of the table.
func TestHandlersTableHasEveryCall(t *testing.T) {
	listed := slices.Clone(notedOnly)
	for _, a := range abilities {
		listed = append(listed, strings.Fields(a.calls)...)
	}
	has := []string{"run_progress"} // the engine answers it
	for _, k := range builtin.All {
		for _, op := range k.Ops {
			name := op.Name
			if name == "" { // only the capability's own imports reach it
				name = k.Name + "_start"
			}
			has = append(has, name)
			if !slices.Contains(listed, name) {
				t.Errorf("docs/reference/languages.md does not say which languages have %s: add it to abilities", name)
			}
		}
	}
	for _, name := range listed {
		if !slices.Contains(has, name) {
			t.Errorf("abilities lists %s, but the host has no such call", name)
		}
	}
}

// The table says "yes" exactly where the sources of an SDK make all calls of the row.
func TestHandlersTableOfCapabilities(t *testing.T) {
	want := []string{"| capability |"}
	for _, a := range abilities {
		want = append(want, "| "+a.name+" |")
	}
	word := regexp.MustCompile(`\w+`)
	for _, language := range sdkSources {
		words := map[string]bool{}
		for _, w := range word.FindAllString(sdkCode(t, language.paths), -1) {
			words[w] = true
		}
		want[0] += " " + language.title + " |"
		for i, a := range abilities {
			want[i+1] += " " + reach(words, strings.Fields(a.calls)) + " |"
		}
	}
	compareTable(t, "../../../../docs/reference/languages.md", "What works where", want)
}
