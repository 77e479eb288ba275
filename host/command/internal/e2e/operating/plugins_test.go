package operating_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/ledger"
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

func remove(s *sitetest.Site, name string) {
	s.T.Helper()
	if err := os.Remove(s.Plugin(name)); err != nil {
		s.T.Fatal(err)
	}
}

// serves waits until the module with this digest serves the job.
func serves(s *sitetest.Site, job, digest string) {
	s.T.Helper()
	hosttest.Eventually(s.T, sitetest.Patience, job+" to be served by "+digest, func() bool { return s.Handler(job).Digest == digest })
}

// answered sends a message to a job and checks that the module with this letter runs it, in the first attempt.
func answered(s *sitetest.Site, job string, wasm []byte, letter byte) {
	s.T.Helper()
	out := s.Must("send", "q", job, "--wait", "--json")
	rows := sitetest.Lines[ledger.Row](s.T, out)
	if len(rows) != 1 || string(rows[0].Result) != "version "+string(letter) || rows[0].Digest != digestOf(wasm) || rows[0].Attempt != 1 {
		s.T.Errorf("want version %c: %s", letter, out)
	}
}

// A module that is copied into the directory serves its job. A broken file does not. If the module is removed,
// its messages are put back.
func TestHandlerComesAndGoes(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, fmt.Sprintf(pluginConfig, 0, ""))
	s.ExpectError("plugin refused")
	p := s.Start()
	waiting := strings.TrimSpace(s.Must("send", "q", "late"))
	p.WaitFor("no handler; the message is put back")
	a, b := sitetest.Lettered(t, 'A'), sitetest.Lettered(t, 'B')

	s.Put("late.wasm", a)
	s.Idle()
	if r := s.One(waiting); r.Outcome != "success" || r.Attempt != 1 || r.Digest != digestOf(a) {
		t.Errorf("the message that had waited: %+v", r)
	}
	answered(s, "late", a, 'A')

	s.Put("late.wasm", []byte("this is not a module"))
	p.WaitFor("plugin refused, the old version keeps serving")
	if h := s.Refused("late", "WebAssembly module"); h.Digest != digestOf(a) || h.State != plugindir.Ready {
		t.Errorf("with garbage in the file: %+v", h)
	}
	answered(s, "late", a, 'A')

	remove(s, "late.wasm")
	p.WaitFor("plugin removed")
	back := strings.TrimSpace(s.Must("send", "q", "late"))
	time.Sleep(500 * time.Millisecond) // several scans, which leave no trace to wait for
	if rows := s.Runs("--id", back); len(rows) != 0 {
		t.Errorf("run without a handler: %+v", rows)
	}
	if q := s.Queue("q"); q.Depth != 1 || q.Dead != 0 {
		t.Errorf("%+v", q)
	}
	s.Put("late.wasm", b)
	s.Idle()
	if r := s.One(back); r.Outcome != "success" || r.Attempt != 1 || r.Digest != digestOf(b) {
		t.Errorf("put back and served: %+v", r)
	}
}

// A message without a handler becomes a dead letter after some tries. It runs if it is replayed when the
// handler is there.
func TestUnknownJob(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, fmt.Sprintf(pluginConfig, 2, ""))
	s.Start()
	id := strings.TrimSpace(s.Must("send", "q", "nobody"))
	hosttest.Eventually(t, sitetest.Patience, "the dead letter", func() bool { return len(s.Dead("q")) == 1 })
	l := s.Dead("q")[0]
	if l.ID != id || !strings.Contains(l.Reason, "nobody") || !strings.Contains(l.Reason, "2") || l.Tally.Attempt() != 1 {
		t.Errorf("%+v", l)
	}
	a := sitetest.Lettered(t, 'A')
	s.Put("nobody.wasm", a)
	serves(s, "nobody", digestOf(a))
	s.Must("dead", "replay", "q", id)
	s.Idle()
	if rows := s.Runs("--id", id, "--outcome", "success"); len(rows) != 1 || rows[0].Attempt != 1 {
		t.Errorf("%+v", rows)
	}
}

// If a message arrives just after its handler's file, it runs as soon as the module is loaded. It does not wait
// as long as messages without a handler.
func TestHandlerThatIsLoading(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, strings.Replace(fmt.Sprintf(pluginConfig, 1, ""), "100ms", "1h", 1))
	s.Start()
	client, a := s.Client(), sitetest.Lettered(t, 'A')
	s.Put("new.wasm", a)
	sent, err := client.Send(t.Context(), "q", []drivers.Message{{Job: "new"}})
	if err = errors.Join(err, drivers.FirstError(sent)); err != nil {
		t.Fatal(err)
	}
	hosttest.Eventually(t, sitetest.Patience, "its run", func() bool { return len(s.Runs("--id", sent[0].ID, "--outcome", "success")) == 1 })
}

// traffic sends messages to a job until stop is called, which returns their ids.
func traffic(s *sitetest.Site, job string) (stop func() []string) {
	client := s.Client()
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
			sent, err := client.Send(s.T.Context(), "q", []drivers.Message{{Job: job}})
			if err = errors.Join(err, drivers.FirstError(sent)); err != nil {
				done <- err
				return
			}
			ids = append(ids, sent[0].ID)
		}
		done <- nil
	}()
	return func() []string {
		s.T.Helper()
		close(quit)
		if err := <-done; err != nil {
			s.T.Fatal(err)
		}
		return ids
	}
}

// Each run uses a complete version of the module, however its file changes while messages arrive.
func TestReplacedUnderTraffic(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, fmt.Sprintf(pluginConfig, 0, "[limits]\nmemory = \"64KiB\"\n"))
	s.ExpectError("plugin refused")
	a, b, c := sitetest.Lettered(t, 'A'), padded(sitetest.Lettered(t, 'B'), 64<<10), sitetest.Lettered(t, 'C')
	d := hungry(t, sitetest.Lettered(t, 'D'))
	s.Put("v.wasm", a)
	s.Start()
	serves(s, "v", digestOf(a))
	stop := traffic(s, "v")

	// A truncated copy.
	s.Put("v.wasm", a[:len(a)-3])
	if h := s.Refused("v", "incomplete or damaged"); h.Digest != digestOf(a) {
		t.Errorf("%+v", h)
	}
	// A slow copy.
	file, err := os.Create(s.Plugin("v.wasm"))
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
	serves(s, "v", digestOf(b))
	// An atomic replacement.
	s.Rename("v.wasm", c)
	serves(s, "v", digestOf(c))
	// A version that traps when it starts.
	s.Rename("v.wasm", sitetest.TreeFile(t, "host/internal/config/plugindir/testdata/start_trap.wasm"))
	if h := s.Refused("v", "start: trap"); h.Digest != digestOf(c) {
		t.Errorf("%+v", h)
	}
	// A version that works only with its new sidecar.
	s.Rename("v.toml", []byte("memory = \"128KiB\"\n"))
	s.Rename("v.wasm", d)
	serves(s, "v", digestOf(d))
	answered(s, "v", d, 'D')

	ids := stop()
	s.Idle()
	results := map[string]string{digestOf(a): "version A", digestOf(b): "version B", digestOf(c): "version C", digestOf(d): "version D"}
	ran, seen := map[string]int{}, map[string]bool{}
	for _, r := range s.Runs("-n", "1000") {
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
	if dead := s.Dead("q"); len(dead) != 0 {
		t.Errorf("%+v", dead)
	}
}

// With a pinned digest, only that version serves. Messages for a refused module wait without a limit.
func TestPin(t *testing.T) {
	t.Parallel()
	a, b := sitetest.Lettered(t, 'A'), sitetest.Lettered(t, 'B')
	s := sitetest.New(t, fmt.Sprintf(pluginConfig, 1, fmt.Sprintf("[handlers.v]\nsha256 = %q\n", digestOf(a))))
	s.ExpectError("plugin refused")
	s.Put("v.wasm", b)
	p := s.Start()
	p.WaitFor("plugin refused")
	why := fmt.Sprintf("the file's sha256 is %s, but the configuration requires %s", digestOf(b), digestOf(a))
	if h := s.Refused("v", why); h.Digest != "" || h.RefusedDigest != digestOf(b) || h.State != plugindir.Broken {
		t.Errorf("%+v", h)
	}
	id := strings.TrimSpace(s.Must("send", "q", "v"))
	p.WaitFor("handler cannot be loaded; its messages are put back")
	time.Sleep(500 * time.Millisecond) // several scans, which leave no trace to wait for
	s.Rename("v.wasm", a)
	s.Idle()
	if r := s.One(id); r.Outcome != "success" || r.Attempt != 1 || r.Digest != digestOf(a) {
		t.Errorf("%+v", r)
	}
	s.Rename("v.wasm", b)
	if h := s.Refused("v", why); h.Digest != digestOf(a) {
		t.Errorf("%+v", h)
	}
	answered(s, "v", a, 'A')
}

// SIGHUP applies the settings that can change at run time. If the new configuration is wrong, nothing changes.
func TestReload(t *testing.T) {
	t.Parallel()
	const before = "[handlers.puppet]\ntimeout = \"30s\"\n"
	const after = "[handlers.puppet]\ntimeout = \"250ms\"\nretry = { max_attempts = 2, base = \"10ms\" }\n"
	s := sitetest.New(t, fmt.Sprintf(pluginConfig, 0, before))
	s.ExpectError("could not reload")
	s.Puppet("puppet")
	p := s.Start()
	dead := s.Send("1;once|0")
	s.Idle()
	if l := sitetest.Of(s.Dead("q"), dead); len(l) != 1 || !strings.HasPrefix(l[0].Reason, "max attempts (1) exhausted") {
		t.Errorf("before: %+v", l)
	}

	check := func(when string) {
		t.Helper()
		retried, late := s.Send("1;once|0"), s.Send("loop")
		s.Idle()
		if rows := s.Runs("--id", retried); len(rows) != 2 || rows[0].Outcome != "success" {
			t.Errorf("%s: retry: %+v", when, rows)
		}
		if rows := s.Runs("--id", late); len(rows) != 2 || rows[0].Cause != "timeout" || !strings.Contains(rows[0].Error, "250ms") {
			t.Errorf("%s: timeout: %+v", when, rows)
		}
	}
	s.Write("config.toml", fmt.Sprintf(pluginConfig, 0, after))
	p.Signal(syscall.SIGHUP)
	p.WaitFor(`"msg":"reloaded"`)
	check("reloaded")

	s.Write("config.toml", fmt.Sprintf(pluginConfig, 0, before+"tiemout = \"1s\"\n"))
	p.Signal(syscall.SIGHUP)
	p.WaitFor("could not reload, keeping the old configuration")
	if p.Count("config.toml:9: handlers.puppet.tiemout: unknown key; did you mean timeout?") != 1 {
		t.Errorf("the log does not say what is wrong:\n%s", p.Tail())
	}
	s.Write("config.toml", fmt.Sprintf(pluginConfig, 0, after)) // commands read the file too
	check("broken")
}
