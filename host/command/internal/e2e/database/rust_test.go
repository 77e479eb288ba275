package database_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// The commands in the example's README work.
func TestDatabaseRustExample(t *testing.T) {
	toolchain := sitetest.Provided(t, "GUESTHAND_TEST_RUST")
	s, server := sitetest.NewDatabaseSite(t, "SELECT", "[handlers.order]\nsql = { database = \"main\", transaction = true }\n")
	s.Must("new", "order", "--lang", "rust", "--example", "database")
	read := func(name string) string {
		b, err := os.ReadFile(filepath.Join(s.Dir, "order", name))
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	server.Exec(read("schema.sql"))
	s.Write("order/config.toml", strings.Replace(read("config.toml"), "postgres://app@localhost/app", server.URL, 1))
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	// The crates stay in the cache, and are not optimized, because that would take minutes.
	out := s.Shell(`PATH=$TOOLCHAIN/bin:$PATH; cd order; guesthand migrate; ./build.sh; guesthand test order.wasm; guesthand inspect order.wasm`,
		"TOOLCHAIN="+toolchain, "CARGO_TARGET_DIR="+filepath.Join(cache, "guesthand", "rust", "target"), "CARGO_PROFILE_RELEASE_OPT_LEVEL=0")
	if !strings.Contains(out, "ok    tea.json") || !strings.Contains(out, "ok    unknown.json") || strings.Contains(out, "must start an instance") {
		t.Errorf("the commands print\n%s", out)
	}
	s.Start()
	s.Must("deploy", "order/order.wasm")
	for range 2 {
		if got := s.SendAndWait("order", "@order/payloads/tea.json"); got != `{"total":14}` {
			t.Errorf("the result is %s", got)
		}
	}
	if got := server.Query("SELECT count(*), min(product), sum(quantity), sum(total) FROM orders"); got != "2|tea|4|28" {
		t.Errorf("the orders are %s, want two of tea", got)
	}
}

func TestDatabaseRustExampleNamesTheMissingTarget(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	s.Must("new", "order", "--lang", "rust", "--example", "database")
	if out := s.Shell("! order/build.sh", "RUSTC=false"); !strings.HasSuffix(out, "run: rustup target add wasm32-wasip2\n") {
		t.Errorf("build.sh prints %q, want the command that adds the target", out)
	}
}
