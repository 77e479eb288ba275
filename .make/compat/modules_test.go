package compat_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// operations are payloads for the conformance handler; its README.md explains them. URL stands for a server.
var operations = []string{
	"", "echo\n\x00\xff", "sum\nabc", "attributes", "result", "big\n70000", "log", "state", "state-big",
	"fail\nplain\n0\nno", "fail\nretry\n0\nno", "fail\nretry-after\n3600000\nno", "fail\ndelay\n3600000\nno",
	"fail\npermanent\n0\nno", "fail\nreject\n0\nno", "wrap\npermanent\n0\nno", "remark", "unmark",
	"http\nURL/one", "together\nURL/one\nURL/two", "kv", "await", "send", "send-broken", "panic", "bounds", "members",
}

// The modules that are committed in the release, in all languages and dialects, behave the same on the tree.
func TestCommittedModules(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob(filepath.Join(released.tree, conformance, "*.wasm"))
	check(t, err)
	modules := map[string][]byte{}
	for _, file := range files {
		modules[strings.TrimSuffix(filepath.Base(file), ".wasm")] = readFile(t, file)
	}
	if len(modules) == 0 {
		t.Fatalf("the release has no modules in %s", conformance)
	}
	expectBehaviour(t, "the release's modules", behaviour(t, released, modules), behaviour(t, current, modules))
}

// A handler behaves the same on the tree, whether the release has built it or its author builds it again.
func TestHandlerSources(t *testing.T) {
	t.Parallel()
	old, young := newWorkshop(t, released), newWorkshop(t, current)
	for _, language := range slices.Sorted(maps.Keys(builders)) {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			rebuilt := map[string][]byte{language: young.build(t, language)}
			module, err := os.ReadFile(filepath.Join(released.tree, conformance, language+".wasm"))
			committed := !errors.Is(err, fs.ErrNotExist)
			if committed {
				check(t, err)
			} else {
				module = old.build(t, language)
			}
			built := map[string][]byte{language: module}
			want := behaviour(t, released, built)
			if !committed { // TestCommittedModules has the others
				expectBehaviour(t, "built by the release", want, behaviour(t, current, built))
			}
			expectBehaviour(t, "built with the tree's SDK", want, behaviour(t, current, rebuilt))
		})
	}
	t.Run("go samples", func(t *testing.T) {
		t.Parallel()
		mains, err := filepath.Glob(filepath.Join(young.dir, "plugins", "examples", "*", "main.go"))
		check(t, err)
		args := []string{"vet", "-trimpath"}
		for _, file := range mains {
			args = append(args, filepath.Dir(file))
		}
		compile(t, young.dir, "go", args...)
	})
}

func expectBehaviour(t *testing.T, what string, old, young facts) {
	t.Helper()
	if lost := old.lostIn(young); lost != "" {
		t.Errorf("%s: this holds only for the release:\n%s\nand this only for the tree:\n%s", what, lost, young.lostIn(old))
	}
}

// behaviour gives each operation to each module on a host, and returns how the first runs have ended.
func behaviour(t *testing.T, v *version, modules map[string][]byte) facts {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Test", "yes")
		fmt.Fprint(w, r.URL.Path)
	}))
	defer server.Close()
	config := inMemory + "lease = \"5m\"\n[queues.next]\nbroker = \"main\"\n" + slowMachine
	marked := map[string][]byte{}
	for job, module := range modules {
		marked[job] = withSection(module, "conformance", "hello")
		config += fmt.Sprintf(conformanceHandler, job, server.URL)
	}
	h := v.start(t, newSite(t, config, marked))
	defer h.stop(t)
	h.post(t, "/v1/queues/next/pause", "")
	for job := range modules {
		for i, operation := range operations {
			h.call(t, request{method: "POST", path: "/v1/queues/work/jobs/" + job, body: strings.ReplaceAll(operation, "URL", server.URL),
				header: map[string]string{"Guesthand-Id": fmt.Sprint(job, "-", i), "X-Tag": "tag"}})
		}
	}
	f := facts{}
	for job := range modules {
		for i, operation := range operations {
			id := fmt.Sprint(job, "-", i)
			f.addRun(fmt.Sprintf("%s, %q: ", job, operation), h.ran(t, id, 1))
		}
		if !f[job+`, "sum\nabc": a line of the result is "294"`] {
			t.Fatalf("%s does not work on the %s's host: %+v", job, v.name, h.runs(t, "job="+job))
		}
	}
	return f
}

const conformanceHandler = `
[handlers.%s]
config = { color = "red" }
secrets = { key = "env:SECRET" }
http = { allow = [%q], allow_private = ["127.0.0.1/32"] }
kv = {}
send = ["next"]
`

// enqueuedAt matches the one attribute that differs from run to run.
var enqueuedAt = regexp.MustCompile(`enqueued_at=[1-9]\d*`)

// addRun adds how a run has ended. The result is added line by line, so that the list of an SDK's members may grow.
func (f facts) addRun(prefix string, r run) {
	f[fmt.Sprintf("%s%s (%s, code %d)", prefix, r.Outcome, r.Cause, r.Code)] = true
	if r.Outcome == "retry-after" || r.Outcome == "delay" {
		f[fmt.Sprintf("%sthe delay is %d ms", prefix, r.DelayMS)] = true
	}
	// Other errors have the words of the host or of the language, which may improve.
	if r.Outcome == "permanent" || r.Outcome == "reject" {
		f[fmt.Sprintf("%sthe error is %q", prefix, r.Error)] = true
	}
	for line := range strings.SplitSeq(enqueuedAt.ReplaceAllString(r.Result, "enqueued_at"), "\n") {
		f[fmt.Sprintf("%sa line of the result is %.100q", prefix, line)] = true
	}
	if r.ResultBase64 != "" {
		f[prefix+"the result in Base64 is "+r.ResultBase64] = true
	}
}

// withSection returns a module with one more custom section.
func withSection(module []byte, name, content string) []byte {
	section := append(binary.AppendUvarint(nil, uint64(len(name))), name+content...)
	return slices.Concat(module, binary.AppendUvarint([]byte{0}, uint64(len(section))), section)
}
