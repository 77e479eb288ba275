package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/hosttest"
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/plugindir"
)

const pluginConfig = `
[brokers.b]
driver = "embedded"
[queues.q]
broker = "b"
unknown_job = { wait = "100ms", tries = %d }
%s
[admin]
listen = "none"
`

// dataStart is the offset of the data section in version.wasm. A file that is cut off there is still valid, but
// its result is all zeros.
const dataStart = 0x5f

// testdata reads a file of the repository.
func testdata(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(hosttest.Root(), filepath.FromSlash(path)))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// lettered returns a module whose result is "version " and the letter.
func lettered(t *testing.T, letter byte) []byte {
	t.Helper()
	return bytes.Replace(testdata(t, "host/plugindir/testdata/version.wasm"), []byte("version A"), []byte{'v', 'e', 'r', 's', 'i', 'o', 'n', ' ', letter}, 1)
}

// padded inserts a custom section of size bytes before the data section. If the file is cut inside the custom
// section, it is not a valid module.
func padded(wasm []byte, size int) []byte {
	section := append([]byte{3, 'p', 'a', 'd'}, make([]byte, size)...)
	head := binary.AppendUvarint([]byte{0}, uint64(len(section)))
	return bytes.Join([][]byte{wasm[:dataStart], head, section, wasm[dataStart:]}, nil)
}

// hungry changes a module so that it needs two pages of memory instead of one.
func hungry(t *testing.T, wasm []byte) []byte {
	t.Helper()
	one, two := []byte{5, 3, 1, 0, 1}, []byte{5, 3, 1, 0, 2}
	if !bytes.Contains(wasm, one) {
		t.Fatal("the module has no memory of one page")
	}
	return bytes.Replace(wasm, one, two, 1)
}

func digestOf(wasm []byte) string {
	sum := sha256.Sum256(wasm)
	return hex.EncodeToString(sum[:])
}

func (s *site) plugin(name string) string { return filepath.Join(s.dir, "plugins", name) }

// put overwrites a file in the plug-in directory, like cp.
func (s *site) put(name string, data []byte) {
	s.t.Helper()
	if err := os.WriteFile(s.plugin(name), data, 0o600); err != nil {
		s.t.Fatal(err)
	}
}

// rename replaces a file in the plug-in directory atomically, like mv.
func (s *site) rename(name string, data []byte) {
	s.t.Helper()
	s.put("."+name+".tmp", data)
	if err := os.Rename(s.plugin("."+name+".tmp"), s.plugin(name)); err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) remove(name string) {
	s.t.Helper()
	if err := os.Remove(s.plugin(name)); err != nil {
		s.t.Fatal(err)
	}
}

// client connects to the host's socket. All calls share one client, because each client keeps a connection open.
func (s *site) client() *admin.Client {
	s.t.Helper()
	if c := s.dialed.Load(); c != nil {
		return c
	}
	c, err := admin.DialSocket(s.t.Context(), filepath.Join(s.dir, "data", "guesthand.sock"))
	if err != nil {
		s.t.Fatal(err)
	}
	s.dialed.Store(c)
	return c
}

// handler returns the state of a job's handler, or a zero Status if there is none.
func (s *site) handler(job string) plugindir.Status {
	s.t.Helper()
	all, err := s.client().Handlers(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	for _, h := range all {
		if h.Job == job {
			return h
		}
	}
	return plugindir.Status{}
}

// serves waits until the module with this digest serves the job.
func (s *site) serves(job, digest string) {
	s.t.Helper()
	hosttest.Eventually(s.t, patience, job+" to be served by "+digest, func() bool { return s.handler(job).Digest == digest })
}

// refused waits until the host reports this error for the newest module of a job.
func (s *site) refused(job, why string) plugindir.Status {
	s.t.Helper()
	hosttest.Eventually(s.t, patience, job+" to be refused: "+why, func() bool { return strings.Contains(s.handler(job).Error, why) })
	return s.handler(job)
}

// one returns the only run of a message.
func (s *site) one(id string) ledger.Row {
	s.t.Helper()
	rows := s.runs("--id", id)
	if len(rows) != 1 {
		s.t.Fatalf("message %s has %d runs, want 1: %+v", id, len(rows), rows)
	}
	return rows[0]
}

// answered sends a message to a job and checks that the module with this letter runs it, in the first attempt.
func (s *site) answered(job string, wasm []byte, letter byte) {
	s.t.Helper()
	out := s.must("send", "q", job, "--wait", "--json")
	rows := lines[ledger.Row](s.t, out)
	if len(rows) != 1 || string(rows[0].Result) != "version "+string(letter) || rows[0].Digest != digestOf(wasm) || rows[0].Attempt != 1 {
		s.t.Errorf("want version %c: %s", letter, out)
	}
}

// A module that is copied into the directory serves its job. A broken file does not. If the module is removed,
// its messages are put back.
func TestHandlerComesAndGoes(t *testing.T) {
	t.Parallel()
	s := newSite(t, fmt.Sprintf(pluginConfig, 0, ""))
	p := s.start()
	waiting := strings.TrimSpace(s.must("send", "q", "late"))
	p.waitFor("no handler; the message is put back")
	a, b := lettered(t, 'A'), lettered(t, 'B')

	s.put("late.wasm", a)
	s.idle()
	if r := s.one(waiting); r.Outcome != "success" || r.Attempt != 1 || r.Digest != digestOf(a) {
		t.Errorf("the message that had waited: %+v", r)
	}
	s.answered("late", a, 'A')

	s.put("late.wasm", []byte("this is not a module"))
	p.waitFor("plugin refused, the old version keeps serving")
	if h := s.refused("late", "WebAssembly module"); h.Digest != digestOf(a) || h.State != plugindir.Ready {
		t.Errorf("with garbage in the file: %+v", h)
	}
	s.answered("late", a, 'A')

	s.remove("late.wasm")
	p.waitFor("plugin removed")
	back := strings.TrimSpace(s.must("send", "q", "late"))
	time.Sleep(500 * time.Millisecond) // several scans, which leave no trace to wait for
	if rows := s.runs("--id", back); len(rows) != 0 {
		t.Errorf("run without a handler: %+v", rows)
	}
	if q := s.queue("q"); q.Depth != 1 || q.Dead != 0 {
		t.Errorf("%+v", q)
	}
	s.put("late.wasm", b)
	s.idle()
	if r := s.one(back); r.Outcome != "success" || r.Attempt != 1 || r.Digest != digestOf(b) {
		t.Errorf("put back and served: %+v", r)
	}
}

// A message without a handler becomes a dead letter after some tries. It runs if it is replayed when the
// handler is there.
func TestUnknownJob(t *testing.T) {
	t.Parallel()
	s := newSite(t, fmt.Sprintf(pluginConfig, 2, ""))
	s.start()
	id := strings.TrimSpace(s.must("send", "q", "nobody"))
	hosttest.Eventually(t, patience, "the dead letter", func() bool { return len(s.dead("q")) == 1 })
	l := s.dead("q")[0]
	if l.ID != id || !strings.Contains(l.Reason, "nobody") || !strings.Contains(l.Reason, "2") || l.Tally.Attempt() != 1 {
		t.Errorf("%+v", l)
	}
	a := lettered(t, 'A')
	s.put("nobody.wasm", a)
	s.serves("nobody", digestOf(a))
	s.must("dead", "replay", "q", id)
	s.idle()
	if rows := s.runs("--id", id, "--outcome", "success"); len(rows) != 1 || rows[0].Attempt != 1 {
		t.Errorf("%+v", rows)
	}
}

// If a message arrives just after its handler's file, it runs as soon as the module is loaded. It does not wait
// as long as messages without a handler.
func TestHandlerThatIsLoading(t *testing.T) {
	t.Parallel()
	s := newSite(t, strings.Replace(fmt.Sprintf(pluginConfig, 1, ""), "100ms", "1h", 1))
	s.start()
	client, a := s.client(), lettered(t, 'A')
	s.put("new.wasm", a)
	sent, err := client.Send(t.Context(), "q", []drivers.Message{{Job: "new"}})
	if err = errors.Join(err, drivers.FirstError(sent)); err != nil {
		t.Fatal(err)
	}
	hosttest.Eventually(t, patience, "its run", func() bool { return len(s.runs("--id", sent[0].ID, "--outcome", "success")) == 1 })
}

// traffic sends messages to a job until stop is called, which returns their ids.
func (s *site) traffic(job string) (stop func() []string) {
	client := s.client()
	quit, done := make(chan struct{}), make(chan error, 1)
	var ids []string
	go func() {
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		for len(ids) < 900 { // runs returns at most 1000 rows
			select {
			case <-quit:
				done <- nil
				return
			case <-tick.C:
			}
			sent, err := client.Send(s.t.Context(), "q", []drivers.Message{{Job: job}})
			if err = errors.Join(err, drivers.FirstError(sent)); err != nil {
				done <- err
				return
			}
			ids = append(ids, sent[0].ID)
		}
		done <- nil
	}()
	return func() []string {
		s.t.Helper()
		close(quit)
		if err := <-done; err != nil {
			s.t.Fatal(err)
		}
		return ids
	}
}

// Each run uses a complete version of the module, however its file changes while messages arrive.
func TestReplacedUnderTraffic(t *testing.T) {
	t.Parallel()
	s := newSite(t, fmt.Sprintf(pluginConfig, 0, "[limits]\nmemory = \"64KiB\"\n"))
	a, b, c := lettered(t, 'A'), padded(lettered(t, 'B'), 64<<10), lettered(t, 'C')
	d := hungry(t, lettered(t, 'D'))
	s.put("v.wasm", a)
	s.start()
	s.serves("v", digestOf(a))
	stop := s.traffic("v")

	// A truncated copy.
	s.put("v.wasm", a[:len(a)-3])
	if h := s.refused("v", "incomplete or damaged"); h.Digest != digestOf(a) {
		t.Errorf("%+v", h)
	}
	// A slow copy.
	file, err := os.Create(s.plugin("v.wasm"))
	if err != nil {
		t.Fatal(err)
	}
	const chunks = 20
	for i := range chunks {
		if _, err := file.Write(b[i*len(b)/chunks : (i+1)*len(b)/chunks]); err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond) // the copy must be slow
	}
	if err := file.Close(); err != nil {
		t.Fatal(err)
	}
	s.serves("v", digestOf(b))
	// An atomic replacement.
	s.rename("v.wasm", c)
	s.serves("v", digestOf(c))
	// A version that traps when it starts.
	s.rename("v.wasm", testdata(t, "host/plugindir/testdata/start_trap.wasm"))
	if h := s.refused("v", "start: trap"); h.Digest != digestOf(c) {
		t.Errorf("%+v", h)
	}
	// A version that works only with its new sidecar.
	s.rename("v.toml", []byte("memory = \"128KiB\"\n"))
	s.rename("v.wasm", d)
	s.serves("v", digestOf(d))
	s.answered("v", d, 'D')

	ids := stop()
	s.idle()
	results := map[string]string{digestOf(a): "version A", digestOf(b): "version B", digestOf(c): "version C", digestOf(d): "version D"}
	ran, seen := map[string]int{}, map[string]bool{}
	for _, r := range s.runs("-n", "1000") {
		if want, ok := results[r.Digest]; !ok || string(r.Result) != want || r.Outcome != "success" || r.Attempt != 1 {
			t.Errorf("a run of no whole version: %+v", r)
		}
		ran[r.Digest]++
		seen[r.ID] = true
	}
	for _, id := range ids {
		if !seen[id] {
			t.Errorf("message %s has no run", id)
		}
	}
	if len(ran) != len(results) {
		t.Errorf("runs by version: %v", ran)
	}
	if dead := s.dead("q"); len(dead) != 0 {
		t.Errorf("%+v", dead)
	}
}

// With a pinned digest, only that version serves. Messages for a refused module wait without a limit.
func TestPin(t *testing.T) {
	t.Parallel()
	a, b := lettered(t, 'A'), lettered(t, 'B')
	s := newSite(t, fmt.Sprintf(pluginConfig, 1, fmt.Sprintf("[handlers.v]\nsha256 = %q\n", digestOf(a))))
	s.put("v.wasm", b)
	p := s.start()
	p.waitFor("plugin refused")
	why := fmt.Sprintf("the file's sha256 is %s, but the configuration requires %s", digestOf(b), digestOf(a))
	if h := s.refused("v", why); h.Digest != "" || h.RefusedDigest != digestOf(b) || h.State != plugindir.Broken {
		t.Errorf("%+v", h)
	}
	id := strings.TrimSpace(s.must("send", "q", "v"))
	p.waitFor("handler cannot be loaded; its messages are put back")
	time.Sleep(500 * time.Millisecond) // several scans, which leave no trace to wait for
	s.rename("v.wasm", a)
	s.idle()
	if r := s.one(id); r.Outcome != "success" || r.Attempt != 1 || r.Digest != digestOf(a) {
		t.Errorf("%+v", r)
	}
	s.rename("v.wasm", b)
	if h := s.refused("v", why); h.Digest != digestOf(a) {
		t.Errorf("%+v", h)
	}
	s.answered("v", a, 'A')
}

// SIGHUP applies the settings that can change at run time. If the new configuration is wrong, nothing changes.
func TestReload(t *testing.T) {
	t.Parallel()
	const before = "[handlers.puppet]\ntimeout = \"30s\"\n"
	const after = "[handlers.puppet]\ntimeout = \"250ms\"\nretry = { max_attempts = 2, base = \"10ms\" }\n"
	s := newSite(t, fmt.Sprintf(pluginConfig, 0, before))
	s.puppet("puppet")
	p := s.start()
	dead := s.send("1;once|0")
	s.idle()
	if l := of(s.dead("q"), dead); len(l) != 1 || !strings.HasPrefix(l[0].Reason, "max attempts (1) exhausted") {
		t.Errorf("before: %+v", l)
	}

	check := func(when string) {
		t.Helper()
		retried, late := s.send("1;once|0"), s.send("loop")
		s.idle()
		if rows := s.runs("--id", retried); len(rows) != 2 || rows[0].Outcome != "success" {
			t.Errorf("%s: retry: %+v", when, rows)
		}
		if rows := s.runs("--id", late); len(rows) != 2 || rows[0].Cause != "timeout" || !strings.Contains(rows[0].Error, "250ms") {
			t.Errorf("%s: timeout: %+v", when, rows)
		}
	}
	s.write("config.toml", fmt.Sprintf(pluginConfig, 0, after))
	p.signal(syscall.SIGHUP)
	p.waitFor(`"msg":"reloaded"`)
	check("reloaded")

	s.write("config.toml", fmt.Sprintf(pluginConfig, 0, before+"tiemout = \"1s\"\n"))
	p.signal(syscall.SIGHUP)
	p.waitFor("could not reload, keeping the old configuration")
	if p.count("config.toml:9: handlers.puppet.tiemout: unknown key; did you mean timeout?") != 1 {
		t.Errorf("the log does not say what is wrong:\n%s", p.tail())
	}
	s.write("config.toml", fmt.Sprintf(pluginConfig, 0, after)) // commands read the file too
	check("broken")
}
