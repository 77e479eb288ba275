package peers_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

var wasmHandlers = []databaseHandler{
	{name: "bcrypt of cost 10, by hash-wasm", job: "bcrypt", source: "bcrypt.mjs", count: 10, target: "at most 2.5"},
	{name: "a Prisma job", job: "prisma", source: "prisma-job.mjs", count: 100, target: "at most 10"},
}

const (
	wasmVariable = "GUESTHAND_TEST_WASM_NPM"
	wasmProject  = "../../host/command/internal/e2e/testdata/webassembly"
)

func buildWithPrisma(t *testing.T, host *measuredHost, handlers []databaseHandler, dir string) {
	err := errors.Join(os.CopyFS(dir, os.DirFS(wasmProject)), os.CopyFS(dir, os.DirFS("testdata/webassembly")),
		os.Symlink(filepath.Join(os.Getenv(wasmVariable), "node_modules"), filepath.Join(dir, "node_modules")),
		os.Mkdir(filepath.Join(dir, "plugins"), 0o700))
	if err != nil {
		t.Fatal(err)
	}
	generate := exec.Command("sh", "generate.sh")
	generate.Dir = dir
	succeed(t, generate)
	for _, h := range handlers {
		succeed(t, host.command(dir, "build", h.source, "-o", filepath.Join("plugins", h.job+".wasm")))
	}
}

// TestWebAssemblyTable prints only that table. `.make/bench webassembly` runs it.
func TestWebAssemblyTable(t *testing.T) {
	if os.Getenv(outputVariable) == "" {
		t.Skip(outputVariable + " is not set: .make/bench runs this")
	}
	var p page
	webAssemblyTable(t, newHost(t), &p)
	fmt.Print(p.String())
}

// webAssemblyTable compares scripts that use WebAssembly with the same files in Node.
func webAssemblyTable(t *testing.T, host *measuredHost, p *page) {
	if runtime.GOOS != "linux" || os.Getenv(wasmVariable) == "" {
		t.Skip("it needs Linux, and the packages of .make/libraries wasm")
	}
	schema, err := os.ReadFile(filepath.Join(wasmProject, "schema.sql"))
	if err != nil {
		t.Fatal(err)
	}
	db, broker := pgtest.Start(t), natstest.Start(t)
	db.Exec(string(schema))
	db.Exec("ALTER ROLE ALL SET synchronous_commit = off") // all jobs update the same rows, so each would wait for the disk
	running := startDatabaseHost(t, host, buildWithPrisma, wasmHandlers, newNATSPeer(t, dialNATS(t, broker.URL)), broker.URL, db.URL)
	g := newGroup()
	for _, h := range wasmHandlers {
		running.drain(h.job, databasePool) // connections and instances are made
		g.add(h.name, func() float64 { return running.drain(h.job, h.count) })
		g.add(h.job+" in Node", func() float64 { return measureInNode(t, filepath.Dir(running.log), h, db.URL) })
	}
	g.measure()
	if dead, err := host.command(filepath.Dir(running.log), "dead", "list", "orders", "--json").Output(); err != nil || strings.Contains(string(dead), "{") {
		t.Fatalf("dead letters: %.2000s, %v", dead, err)
	}
	p.heading("WebAssembly in scripts", `
The figure is the host's CPU time for each message, with fresh memory. A warmed-up Node process runs the same file, without
a queue. The Prisma job reads five users with their posts, creates a post, and makes two updates in a transaction.`)
	p.table("handler", "CPU time", "against", "CPU time", "ratio", "target")
	for _, h := range wasmHandlers {
		p.row(g, h.name, h.job+" in Node", "us", false, h.target)
	}
}

// measureInNode returns the CPU time of a call, in microseconds.
func measureInNode(t *testing.T, dir string, h databaseHandler, databaseURL string) float64 {
	c := exec.Command("node", "measure.mjs", h.source, strconv.Itoa(h.count), strconv.Itoa(databasePool))
	c.Dir, c.Stderr = dir, os.Stderr
	c.Env = append(os.Environ(), "PRISMA_URL="+databaseURL)
	out, err := c.Output()
	if err != nil {
		t.Fatal(err)
	}
	micros, err := strconv.ParseFloat(string(out), 64)
	if err != nil {
		t.Fatal(err)
	}
	return micros
}
