package authoring_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// A project that comes from Windows through Git has a build.sh that is not executable, and may have CRLF.
func TestBuildProjectFromWindows(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	s.Must("new", "hello", "--lang", "javascript")
	s.Shell(`awk '{ printf "%s\r\n", $0 }' hello/build.sh >saved && mv saved hello/build.sh`)
	built := sitetest.Lines[struct{ Module, Digest string }](t, s.Must("build", "hello", "--json"))
	if len(built) != 1 || built[0].Module != "hello/hello.wasm" || len(built[0].Digest) != 64 {
		t.Errorf("build --json prints %+v", built)
	}
	s.Says("dev hello --once", 0, "ok    hello.txt")
	s.Says("build hello --no-start", sitetest.ExitUsage, "put them into build.sh")
	s.Says("build hello -o other.wasm", sitetest.ExitUsage, "put them into build.sh")
	s.Write("hello/build.sh", "touch -t 202001010000 hello.wasm")
	s.Says("build hello", 0, "has written no module; the newest one is hello.wasm")
	s.Write("hello/build.sh", `"$GUESTHAND" build .`)
	s.Says("build hello", sitetest.ExitNotFine, "would run itself for ever")
	if got := s.Shell("cd hello && git init -q && git check-attr text eol -- build.sh payloads/hello.txt"); !strings.Contains(got, "build.sh: eol: lf") ||
		!strings.Contains(got, "hello.txt: text: unset") {
		t.Errorf("Git may change the project's line ends:\n%s", got)
	}
}
