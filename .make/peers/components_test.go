package peers_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/guesthand/guesthand/host/hosttest"
)

// rustVariable names the toolchain that .make/rust provides.
const rustVariable = "GUESTHAND_TEST_RUST"

// ordersSource is among the programs of the tests.
const ordersSource = "orders/src/lib.rs"

// reusingJob has instances = "reuse".
const reusingJob = "reusing"

var rustWithPostgres = []databaseHandler{
	{"Rust, postgres", "rust", ordersSource, 1000, "at most 4", ""},
	{"Rust, postgres with `query_typed`", "typed", ordersSource, 1000, "", `typed = "yes"`},
	{"Rust, postgres with `query_typed` and reused instances", reusingJob, ordersSource, 1000, "", `typed = "yes"`},
}

func rustTool(name string, args ...string) *exec.Cmd {
	return exec.Command(filepath.Join(os.Getenv(rustVariable), "bin", name), args...)
}

// buildOrders writes a release build of ordersSource to a file.
func buildOrders(t *testing.T, file string) {
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	target := filepath.Join(cache, "guesthand", "rust", "target")
	c := rustTool("cargo", "build", "--locked", "--release", "--package", "orders", "--target-dir", target)
	c.Dir = filepath.Join(hosttest.Root(), "host/command/internal/e2e/testdata/components/rust")
	succeed(t, c)
	module, err := os.ReadFile(filepath.Join(target, "wasm32-wasip2", "release", "orders.wasm"))
	if err == nil {
		err = os.WriteFile(file, module, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// componentTable compares two builds of one Rust program.
func componentTable(t *testing.T, host *measuredHost, p *page) {
	if os.Getenv(rustVariable) == "" {
		t.Skip(rustVariable + " is not set: .make/rust provides it")
	}
	const component, module = "a component for wasip2", "a module for wasip1"
	g := newGroup()
	add := func(name, target string) {
		file := filepath.Join(host.dir, target+".wasm")
		succeed(t, rustTool("rustc", "--edition", "2021", "--target", "wasm32-"+target, "-O", "-C", "strip=debuginfo",
			"testdata/components/sum.rs", "-o", file))
		g.add(name, func() float64 {
			return host.bench(scaled(20_000), "--broker", "memory", "--rate", "0", "--plugin", file).Drain.CPU
		})
	}
	add(component, "wasip2")
	add(module, "wasip1")
	g.measure()
	p.heading("Components", `
A Rust program adds up its payload. The figure is the host's CPU time for each message, on the memory broker.`)
	p.table("handler", "CPU time", "against", "CPU time", "ratio", "target")
	p.row(g, component, module, "us", false, "at most 1.3")
}

// TestComponentTables prints only the figures of Rust for WASI 0.2. `.make/bench components` runs it.
func TestComponentTables(t *testing.T) {
	if os.Getenv(outputVariable) == "" {
		t.Skip(outputVariable + " is not set: .make/bench runs this")
	}
	var p page
	host := newHost(t)
	componentTable(t, host, &p)
	databaseTable(t, host, &p, rustWithPostgres)
	fmt.Print(p.String())
}
