package kits_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// With a project's own build script, a timeout and a crash inside the standard library name the author's function.
func TestStacksNameTheAuthorsFunctions(t *testing.T) {
	find := func(t *testing.T, variable string, names ...string) string {
		for _, name := range append([]string{os.Getenv(variable)}, names...) {
			if path, err := exec.LookPath(name); err == nil {
				return variable + "=" + path
			}
		}
		t.Skipf("no %s here", names[0])
		return ""
	}
	for _, tc := range []struct {
		lang, source, timeout, crash string
		tools                        func(*testing.T) string
	}{
		{"rust", "handler.rs", " at handler::collatz", "(called by handler::reserve)", func(t *testing.T) string {
			return "RUSTC=" + sitetest.Provided(t, "GUESTHAND_TEST_RUST") + "/bin/rustc"
		}},
		{"c", "handler.c", " at collatz", "in strlen, called by reserve", func(t *testing.T) string { return find(t, "CC", "clang-19") }},
		{"zig", "handler.zig", " at handler.collatz", " at handler.reserve", func(t *testing.T) string { return find(t, "ZIG", "zig", "python-zig") }},
	} {
		t.Run(tc.lang, func(t *testing.T) {
			tools := tc.tools(t)
			source, err := os.ReadFile("testdata/kits/stacks/" + tc.source)
			if err != nil {
				t.Fatal(err)
			}
			s := sitetest.New(t, sitetest.Quiet)
			s.Must("new", "hello", "--lang", tc.lang)
			s.Write("hello/"+tc.source, string(source))
			s.Shell("hello/build.sh", tools)
			for _, run := range [][3]string{{"spin", "500ms", tc.timeout}, {"crash", "30s", tc.crash}} {
				out, _, _ := s.Do("invoke", "hello/hello.wasm", "--json", "--payload", run[0], "--timeout", run[1])
				if got := sitetest.Lines[sitetest.Invocation](t, out)[0].Error; !strings.HasSuffix(got, run[2]) {
					t.Errorf("the error of %s is %q, want it to end with %q", run[0], got, run[2])
				}
			}
		})
	}
}
