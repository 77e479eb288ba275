package kits_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// The same samples must pass in the sandbox and natively, also in a build for a debugger.
func TestGoKit(t *testing.T) {
	t.Parallel()
	real := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("a request for %s was real", r.URL) }))
	defer real.Close()
	s := sitetest.New(t, sitetest.Quiet)
	s.Must("new", "hello", "--lang", "go")
	edit := func(file string, changes ...string) {
		text, err := os.ReadFile(filepath.Join(s.Dir, "hello", file))
		if err != nil {
			t.Fatal(err)
		}
		s.Write("hello/"+file, strings.NewReplacer(changes...).Replace(string(text)))
	}
	edit("main.go", "\tname := string(m.Payload())\n", "\tname := string(m.Payload())\n\tif len(name) > 4 {\n\t\treturn more(m)\n\t}\n")
	s.Write("hello/more.go", `package main

import (
	"io"
	"net/http"

	"handler/guesthand"
	_ "handler/guesthand/guesthttp"
)

var client = &http.Client{Transport: &http.Transport{}}

func more(m *guesthand.Message) error {
	if ended, ok := m.EndedCohort(); ok {
		for member, err := range guesthand.CohortMembers(ended.ID, "") {
			if err != nil {
				return err
			}
			m.Write(member.Result)
		}
		return nil
	}
	r, err := client.Get(string(m.Payload()))
	if err != nil {
		return err
	}
	defer r.Body.Close()
	_, err = io.Copy(m, r.Body)
	return err
}
`)
	s.Write("hello/payloads/call.txt", real.URL+"/prices")
	s.Write("hello/payloads/closing.json", "")
	edit("payloads/expected.json", `"busy.txt"`, `"call.txt": {"http": [{"url": "/prices", "body": {"price": 7}}], "result": {"price": 7}},
		"closing.json": {"members": [{"result": 3}, {"result": "4"}], "result": "34"}, "busy.txt"`)
	out := s.Shell("cd hello; go vet ./...; go test -v -gcflags='-N -l' .; guesthand sdk; go test .; ./build.sh; guesthand test hello.wasm")
	for _, name := range []string{"call.txt", "closing.json", "hello.txt"} {
		if !strings.Contains(out, "--- PASS: TestSamples/"+name) || !strings.Contains(out, "ok    "+name) {
			t.Errorf("%s has not passed both ways:\n%s", name, out)
		}
	}
	s.Write("hello/payloads/fresh.txt", "http://pay.invalid/")
	wantIn(t, s.Shell("cd hello; rm payloads/busy.txt; ! go test -run Samples/fresh ."), "names busy.txt, which does not exist",
		`forbids a unit test's request to http://pay.invalid; list the request under "http"`)
}
