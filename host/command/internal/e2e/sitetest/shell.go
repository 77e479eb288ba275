package sitetest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Shell runs commands in the site's directory.
func (s *Site) Shell(commands string, env ...string) string {
	s.T.Helper()
	bin := filepath.Join(s.T.TempDir(), "bin")
	if err := os.Mkdir(bin, 0o700); err != nil {
		s.T.Fatal(err)
	}
	wrapper := "#!/bin/sh\n" + BeMain + "=1 exec '" + os.Args[0] + "' \"$@\"\n"
	if err := os.WriteFile(filepath.Join(bin, "guesthand"), []byte(wrapper), 0o700); err != nil {
		s.T.Fatal(err)
	}
	c := exec.CommandContext(s.T.Context(), "sh", "-eu", "-c", commands)
	c.Dir = s.Dir
	c.Env = append(append(os.Environ(), "PATH="+bin+string(os.PathListSeparator)+os.Getenv("PATH"),
		"GUESTHAND_CONFIG=", "CGO_ENABLED=0", "GOFLAGS="), env...)
	out, err := c.CombinedOutput()
	if err != nil {
		s.T.Fatalf("%s\n%v\n%s", commands, err, out)
	}
	return string(out)
}

// TryProject runs each sample payload of the project through its module.
func (s *Site) TryProject(dialect engine.Dialect) {
	s.T.Helper()
	for _, tc := range []struct {
		payload, outcome, text, result string
		delay                          int64
		status                         int
	}{
		{payload: "hello.txt", outcome: "success", result: "Hello, Ada!"},
		{payload: "busy.txt", outcome: "retry-after", text: "the greeter is asleep", delay: 30000, status: 1},
		{payload: "empty.txt", outcome: "permanent", text: "no name", status: 1},
	} {
		out, stderr, status := s.Do("invoke", "hello/hello.wasm", "--json", "--payload", "@hello/payloads/"+tc.payload)
		got := Lines[Invocation](s.T, out)
		if status != tc.status || len(got) != 1 {
			s.T.Fatalf("%s: status %d, %s%s", tc.payload, status, out, stderr)
		}
		if g := got[0]; g.Outcome != tc.outcome || !strings.Contains(g.Error, tc.text) || g.Result != tc.result ||
			g.DelayMS != tc.delay || g.Dialect != string(dialect) {
			s.T.Errorf("%s: %+v", tc.payload, g)
		}
	}
}

var ConsoleBlock = regexp.MustCompile("(?ms)^```console\n(.*?)^```$")
