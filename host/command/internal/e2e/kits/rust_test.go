package kits_test

import (
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// rustTools returns the environment in which a shell finds the toolchain for Rust, and the commands that begin its script.
func rustTools(t *testing.T) (env, begin string) {
	return "TOOLCHAIN=" + sitetest.Provided(t, "GUESTHAND_TEST_RUST"), `PATH=$TOOLCHAIN/bin:$PATH; unset CARGO_TARGET_DIR RUST_BACKTRACE; cd hello; `
}

func TestRustProjectPassesItsTests(t *testing.T) {
	env, begin := rustTools(t)
	for _, dialect := range []string{"native", "command"} {
		s := sitetest.New(t, sitetest.Quiet)
		s.Must("new", "hello", "--lang", "rust", "--dialect", dialect)
		wantIn(t, s.Shell(begin+"cargo test; cargo clippy --all-targets -- -D warnings", env), "2 passed")
	}
}

func TestRustKit(t *testing.T) {
	env, begin := rustTools(t)
	listener := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("a unit test has sent %s %s to the network", r.Method, r.URL)
	}))
	defer listener.Close()
	s := sitetest.New(t, sitetest.Quiet)
	s.Must("new", "hello", "--lang", "rust")

	// Projects of earlier releases have only the file of the SDK.
	lone, err := fs.ReadFile(guest.Files, "rust/guesthand.rs")
	if err != nil {
		t.Fatal(err)
	}
	s.Write("hello/guesthand.rs", string(lone))
	s.Shell("cd hello; rm -r guesthand payloads handler.rs; guesthand sdk --lang rust; guesthand sdk --lang rust")
	if err := os.CopyFS(filepath.Join(s.Dir, "hello"), os.DirFS("testdata/kits/rust")); err != nil {
		t.Fatal(err)
	}
	wantIn(t, s.Shell(begin+"cargo test", env, "LISTENER="+listener.URL), "8 passed")

	wantIn(t, s.Shell(begin+`tests=$(cargo test --no-run 2>&1 | grep -o 'target/[^)]*'); mkdir other; cd other
		printf '[dependencies]\nureq = "3"\n' >Cargo.toml; ../$tests --skip samples || true`, env, "LISTENER="+listener.URL), "requests of ureq reach real servers")

	s.Write("hello/payloads/letter", "article")
	s.Write("hello/payloads/other", "article")
	out := s.Shell(begin+"! GUESTHAND_SAMPLE=letter cargo test tests::samples -- --exact", env)
	wantIn(t, out, "FAIL  letter: retry panicked at 'index out of bounds: the len is 3 but the index is 7', handler.rs:", "handler::price")
	if strings.Contains(out, "FAIL  other") {
		t.Errorf("GUESTHAND_SAMPLE=letter also runs another sample:\n%s", out)
	}
}

func TestRustKitKeepsTheAuthorsFile(t *testing.T) {
	s := sitetest.New(t, sitetest.Quiet)
	s.Shell("mkdir src; echo 'fn own() {}' >src/guesthand.rs")
	wantIn(t, s.Shell("! guesthand sdk --lang rust; cat src/guesthand.rs"), "is not a copy of the SDK", "fn own() {}")
}
