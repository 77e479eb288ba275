package sitetest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/hint"
	"github.com/guesthand/guesthand/plugins/examples/examplestest"
)

// These parts of the README's session differ from run to run: ids, which the README shortens, times,
// dead letters' entries, milliseconds, and the width of columns.
var (
	sessionID     = regexp.MustCompile(`\b[0-9a-f]{6}(\.\.\.|[0-9a-f]{2}(-[0-9a-f]{4}){3}-[0-9a-f]{12})`)
	sessionVaries = regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3}|\b\d+\.[0-9a-z]+\b|\s+`)
)

// sessionText returns the output of a command without the parts that differ from run to run.
func sessionText(s string) string {
	return strings.TrimSpace(sessionVaries.ReplaceAllString(sessionID.ReplaceAllString(s, "ID"), " "))
}

// Tour starts a host as `make run` does, types the commands of the README's console session, and compares their output with the
// README's. program is the command line that stands for guesthand, which is then the script bin/guesthand of the site.
func Tour(t *testing.T, readme string, program ...string) (*Site, *Process) {
	t.Helper()
	s := New(t, strings.Replace(string(TreeFile(t, "config.toml")), `listen = "127.0.0.1:7070"`, `listen = "none"`, 1))
	s.Write("bin/guesthand", "#!/bin/sh\n"+BeMain+"=1 exec "+strings.Join(quoted(program), " ")+" \"$@\"\n")
	if err := os.Chmod(filepath.Join(s.Dir, "bin", "guesthand"), 0o700); err != nil {
		t.Fatal(err)
	}
	shell := func(command string) *exec.Cmd {
		c := exec.Command("sh", "-c", command)
		c.Dir = s.Dir
		c.Env = append(os.Environ(), "GUESTHAND_CONFIG=", "PATH="+filepath.Join(s.Dir, "bin")+string(os.PathListSeparator)+os.Getenv("PATH"))
		return c
	}
	s.Put("orders.wasm", examplestest.Wasm(t, "orders"))
	host := s.StartWith(shell("exec guesthand run"))
	s.AwaitLoaded("orders")
	var typed []string
	for _, block := range ConsoleBlock.FindAllStringSubmatch(readme, -1) {
		typed = append(typed, strings.Split("\n"+block[1], "\n$ ")[1:]...)
	}
	last := ""
	for _, one := range typed {
		command, want, _ := strings.Cut(strings.ReplaceAll(one, "\\\n", ""), "\n")
		out, err := shell(sessionID.ReplaceAllString(command, last)).CombinedOutput() // one command is expected to fail
		switch got := string(out); {
		case want == "" && err != nil:
			t.Fatalf("%s: %v\n%s", command, err, got)
		case want != "" && sessionText(got) != sessionText(want):
			t.Errorf("%s\nprints\n%s\nbut the README shows\n%s", command, got, want)
		}
		if id := sessionID.Find(out); id != nil {
			last = string(id)
		}
	}
	if len(typed) < 9 {
		t.Errorf("%d commands found", len(typed))
	}
	return s, host
}

func quoted(words []string) (all []string) {
	for _, word := range words {
		all = append(all, hint.Quote(word))
	}
	return all
}
