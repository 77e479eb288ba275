package engine_test

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// started loads a module and starts it, as the host does before the first message.
func started(t testing.TB, e *engine.Engine, wasm []byte, cfg engine.Config) *engine.Module {
	t.Helper()
	m := load(t, e, wasm, cfg)
	if err := m.Start(t.Context()); err != nil {
		t.Fatalf("start: %v", err)
	}
	return m
}

// images reports whether the engine makes instances from a memory image.
func images() bool { return !plain }

// Every message finds the same state as the first one: memory and its size, globals, tables and segments. It
// does not matter what the earlier messages did, and how they ended.
func TestNothingIsLeft(t *testing.T) {
	e := newEngine(t, engine.Options{})
	tests := []struct {
		guest, payloads string
		image           bool
	}{
		{"residue", "wfgmxdlwgwm", true},
		{"residue_table", "wtewtt", true},
		{"passive", "wdw", false},
	}
	for _, tt := range tests {
		m := started(t, e, wat(t, tt.guest), engine.Config{Timeout: time.Second, Instances: engine.Fresh})
		if info := m.Info(); (info.Image != nil) != (tt.image && images()) || (info.Image == nil) != (info.NoImage != "") {
			t.Errorf("%s: image %+v, %q", tt.guest, info.Image, info.NoImage)
		}
		first := run(m, "r")
		if first.End.Word() != "success" || len(first.Output) == 0 {
			t.Fatalf("%s: the first Run() = %+v, want success with an output", tt.guest, first)
		}
		for _, p := range tt.payloads {
			r := run(m, string(p)+"mark")
			if again := run(m, "r"); again.End.Word() != "success" || !bytes.Equal(again.Output, first.Output) {
				t.Errorf("%s: after %c, %+v:\n%s\nwant\n%s", tt.guest, p, r.End, hex.Dump(again.Output), hex.Dump(first.Output))
			}
		}
	}
}

// The payload of a message is nowhere in the memory that the next one finds, in any language, however the run
// ended.
func TestSecretsAreGone(t *testing.T) {
	e := cachingEngine(t, engine.Options{})
	for _, g := range guests {
		if plain && (g.golang || g.build != nil) {
			continue // slow to compile, and the other languages show the same
		}
		t.Run(g.name, func(t *testing.T) {
			t.Parallel()
			m := started(t, e, g.module(t), engine.Config{Job: "conform", Timeout: 2 * time.Second, Instances: engine.Fresh, Recycle: 20})
			if info := m.Info(); (info.Image != nil) != images() {
				t.Errorf("image %+v, %q", info.Image, info.NoImage)
			}
			secret := make([]byte, 32)
			rand.Read(secret)
			large := bytes.Repeat(secret, 1<<20/len(secret))
			for _, payload := range []string{
				"echo\n" + string(secret), "sum\n" + string(large), "fail\npermanent\n0\n" + string(secret), "panic\n" + string(secret),
				"echo\n" + string(secret), "grow\n" + string(secret), "trap\n" + string(secret), "echo\n" + string(large[:1<<16]),
				"fly\n" + string(secret),
			} {
				r := run(m, payload)
				kept := engine.Kept(m)
				for _, memory := range kept {
					if i := bytes.Index(memory, secret[:16]); i >= 0 {
						t.Errorf("%.12q, %+v: left at %#x of %#x", payload, r.End, i, len(memory))
					}
				}
				if again := run(m, "echo\nhello"); string(again.Output) != "hello" {
					t.Errorf("after %.12q: %+v", payload, again.End)
				}
			}
			if images() && len(engine.Kept(m)) == 0 {
				t.Error("no memory was kept, so nothing was tested")
			}
		})
	}
}

// Instances are fresh by default, and Info explains how they are made.
func TestInstancesInfo(t *testing.T) {
	e := newEngine(t, engine.Options{})
	tests := []struct {
		guest     string
		cfg       engine.Config
		instances engine.Instances
		image     bool
		why       string
	}{
		{"echo", engine.Config{}, engine.Fresh, true, "is restored"},
		{"echo", engine.Config{Instances: engine.Fresh}, engine.Fresh, true, "is restored"},
		{"echo", engine.Config{Instances: engine.Reuse}, engine.Reuse, true, "configured"},
		{"command", engine.Config{}, engine.Fresh, true, "is restored"},
		{"command", engine.Config{Instances: engine.Reuse}, engine.Fresh, true, "is restored"},
		{"init_random", engine.Config{}, engine.Fresh, false, "it draws random numbers while starting"},
		{"init_random", engine.Config{Instances: engine.Reuse}, engine.Reuse, false, "configured"},
		{"init_clock", engine.Config{}, engine.Fresh, false, "it reads the clock while starting"},
		{"passive", engine.Config{}, engine.Fresh, false, "every message starts an instance"},
	}
	for _, tt := range tests {
		info := started(t, e, wat(t, tt.guest), tt.cfg).Info()
		if info.Instances != tt.instances || (info.Image != nil) != (tt.image && images()) || info.Start == nil ||
			images() && !strings.Contains(info.InstancesWhy, tt.why) {
			t.Errorf("%s: %s, %s, image %v", tt.guest, info.Instances, info.InstancesWhy, info.Image)
		}
	}
}

// Loading a module again and again leaves no memory, mappings or descriptors behind.
func TestReloadsAreFlat(t *testing.T) {
	if !images() || runtime.GOOS != "linux" {
		t.Skip("no memory images here")
	}
	e := newEngine(t, engine.Options{})
	wasm := wat(t, "residue")
	reload := func() {
		m, err := e.Load(t.Context(), wasm, engine.Config{Timeout: 20 * time.Millisecond})
		if err != nil {
			t.Fatal(err)
		}
		if err := m.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		var wg sync.WaitGroup
		for _, p := range "wgmx" {
			wg.Go(func() { run(m, string(p)+"mark") })
		}
		wg.Wait()
		m.Close()
	}
	reload()
	maps, fds, rss := held(t)
	for range 200 {
		reload()
	}
	maps2, fds2, rss2 := held(t)
	if maps2 > maps+20 || fds2 > fds+2 || rss2 > rss+64<<20 {
		t.Errorf("maps %d to %d, descriptors %d to %d, resident %d KiB to %d KiB", maps, maps2, fds, fds2, rss>>10, rss2>>10)
	}
}

// held returns the numbers of mappings and descriptors of this process, and its resident memory in bytes.
func held(t *testing.T) (maps, fds, rss int) {
	t.Helper()
	runtime.GC()
	b, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		t.Fatal(err)
	}
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	stat, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		t.Fatal(err)
	}
	pages, err := strconv.Atoi(strings.Fields(string(stat))[1])
	if err != nil {
		t.Fatal(err)
	}
	return bytes.Count(b, []byte("\n")), len(entries), pages * os.Getpagesize()
}

// TestSoak checks that the process does not grow over many messages. There are three series: restored
// instances, new instances from the image, and runs that fail. The last is shorter, because failing takes
// longer. The environment variable GUESTHAND_SOAK sets the number of messages.
func TestSoak(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: the race detector takes memory of its own")
	}
	if !images() || runtime.GOOS != "linux" {
		t.Skip("no memory images here")
	}
	messages := 20_000
	if s := os.Getenv("GUESTHAND_SOAK"); s != "" {
		var err error
		if messages, err = strconv.Atoi(s); err != nil {
			t.Fatalf("GUESTHAND_SOAK: %v", err)
		}
	}
	fine := []string{"w", "sum\n0123456789", "r", "echo\nhello", "f", "fail\nretry\n0\nx"}
	for _, tt := range []struct {
		name     string
		recycle  int
		payloads []string
		messages int
	}{
		{"restored instances", 0, fine, messages},
		{"new instances", 1, fine, messages},
		{"failures", 0, append([]string{"g", "m", "t", "x", "e", "d", "panic", "loop"}, fine...), min(messages, 100_000)},
	} {
		t.Run(tt.name, func(t *testing.T) { soak(t, tt.recycle, tt.payloads, tt.messages) })
	}
}

func soak(t *testing.T, recycle int, payloads []string, messages int) {
	e := newEngine(t, engine.Options{})
	cfg := engine.Config{Timeout: 10 * time.Millisecond, Recycle: recycle}
	modules := []*engine.Module{
		started(t, e, wat(t, "residue"), cfg), started(t, e, wat(t, "residue_table"), cfg), started(t, e, wat(t, "command"), cfg),
		started(t, e, guestNamed(t, "rust").module(t), cfg), started(t, e, guestNamed(t, "c").module(t), cfg),
	}
	run := func(n int) {
		var wg sync.WaitGroup
		for w := range 4 {
			wg.Go(func() {
				var c engine.Call
				for i := range n / 4 {
					p := payloads[(i+w)%len(payloads)]
					if p == "loop" && i%50 != 0 {
						p = "r"
					}
					c.Reset(engine.Input{Payload: []byte(p)})
					modules[(i/3+w)%len(modules)].Run(&c)
				}
			})
		}
		wg.Wait()
	}
	run(max(2000, messages/10))
	maps, fds, rss := held(t)
	began := time.Now()
	run(messages)
	maps2, fds2, rss2 := held(t)
	t.Logf("%d messages in %s: maps %d to %d, descriptors %d to %d, resident %d KiB to %d KiB", messages,
		time.Since(began).Round(time.Millisecond), maps, maps2, fds, fds2, rss>>10, rss2>>10)
	if maps2 > maps+100 || fds2 > fds+2 || rss2 > rss+64<<20 {
		t.Error("the process grows")
	}
}

func guestNamed(t testing.TB, name string) guest {
	t.Helper()
	for _, g := range guests {
		if g.name == name {
			return g
		}
	}
	t.Fatalf("no guest %s", name)
	return guest{}
}

// Runs are stopped, time out and trap, while other instances are restored and the module is replaced. This test
// is most useful with the race detector.
func TestFreshInParallel(t *testing.T) {
	e := newEngine(t, engine.Options{})
	want := started(t, e, wat(t, "residue"), engine.Config{Instances: engine.Fresh})
	first := string(run(want, "r").Output)
	for range 5 {
		m := started(t, e, wat(t, "residue"), engine.Config{Timeout: 10 * time.Millisecond, Instances: engine.Fresh, Recycle: 7})
		var wg sync.WaitGroup
		for w := range 6 {
			wg.Go(func() {
				var c engine.Call
				for i := range 20 {
					c.Reset(engine.Input{Payload: []byte{"wgmxdlwf"[(i+w)%8]}})
					done := make(chan struct{})
					go func() { defer close(done); time.Sleep(time.Millisecond); c.Stop(abi.Cancelled) }()
					m.Run(&c)
					<-done
					if r := run(m, "r"); r.End.Cause == abi.Returned && string(r.Output) != first {
						t.Error("an instance was not fresh")
					}
				}
			})
		}
		time.Sleep(time.Duration(5) * time.Millisecond)
		m.Close() // runs in flight finish, and later ones fail
		wg.Wait()
	}
}

// The last runs of a module end while it is closed. The image must exist until all their instances are
// restored.
func TestImageGoesLast(t *testing.T) {
	e := newEngine(t, engine.Options{})
	for range 200 {
		m := started(t, e, wat(t, "residue"), engine.Config{Instances: engine.Fresh})
		var wg sync.WaitGroup
		var ran atomic.Int32
		for range 8 {
			wg.Go(func() {
				for run(m, "w").End.Cause == abi.Returned {
					ran.Add(1)
				}
			})
		}
		for ran.Load() < 16 {
			runtime.Gosched()
		}
		m.Close()
		wg.Wait()
	}
}

// TestPlain runs the tests of this package again with plainEnv.
func TestPlain(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: it repeats the other tests")
	}
	if plain {
		t.Skip("runs within itself")
	}
	var timeout time.Duration // none
	if end, ok := t.Deadline(); ok {
		timeout = time.Until(end) * 9 / 10 // so that the child says first where it hangs
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.skip", strings.Join([]string{
		"^TestPlain$",                                                            // itself
		"^TestCodeCache", "^TestSuite", "^TestLiveness$", "^TestHandlersMatrix$", // not affected by plainEnv
		"^TestFallsBackToUnoptimized$", "^TestOptimizedCodeIsKept$", "^TestScriptSucceedsOnlyWithItsWork$",
		"^TestNotMetered$", "^TestHalfAFile$", "^TestLoadsShareCode$",
		"^TestOnlyConstantsChanged$", "^TestMetered", "^TestPython", "^TestReplay$",
		"^TestTimeoutAfterUpgrade$", "^TestScriptSignalFreesResponses$",
		"^TestGo(Native|RandomDiffers)$", "^TestForgottenGoroutines$", "^TestKeptMessage$", "^TestNothingIsRemembered$/^(go|javascript)",
		"^TestBombs$", "^TestRefusalIsKept$", "^TestParseRetryAfter$", "^TestGo(Client|SelectDiffers|InstanceAllocatesLittle)$",
		"^TestWarm", "DrawsAtStart$", "^TestStoredRuns", "^TestLateTwin", "^TestImageWithoutMemfd$", "RepeatNoID$", "PreparesNothing$", // need an image
		"^TestResume$/^python", // would start the interpreter hundreds of times
		"^TestConformance$/^(go|javascript|python|rust-command|zig|assemblyscript)", // slow to compile
	}, "|"), "-test.timeout", timeout.String())
	cmd.Env = append(os.Environ(), plainEnv+"=1")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("%v:\n%s", err, tail(out, 8<<10))
	}
}

func tail(b []byte, n int) []byte { return b[max(0, len(b)-n):] }

// In every language, a message finds another message's variables only if instances are reused.
func TestNothingIsRemembered(t *testing.T) {
	e := cachingEngine(t, engine.Options{})
	for _, g := range guests {
		t.Run(g.name, func(t *testing.T) {
			wasm := g.module(t)
			for _, mode := range []engine.Instances{"", engine.Reuse} {
				m := started(t, e, wasm, engine.Config{Job: "conform", Timeout: time.Minute, Instances: mode})
				last := ""
				for _, customer := range []string{"alice", "bob", "carol"} {
					want := ""
					if mode == engine.Reuse && g.dialect != engine.Command {
						want = last
					}
					if r := run(m, "remember\n"+customer); r.End.Word() != "success" || string(r.Output) != want {
						t.Errorf("instances %q: %s found %q, %+v; want %q", mode, customer, r.Output, r.End, want)
					}
					last = customer
				}
			}
		})
	}
}

// The table of a Go module has thousands of entries. A new instance must not pay for each.
func TestGoInstanceAllocatesLittle(t *testing.T) {
	e := cachingEngine(t, engine.Options{})
	m := load(t, e, goGuest(t, "native"), engine.Config{})
	if err := m.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	if m.Info().Image == nil {
		t.Skip("no memory image: " + m.Info().NoImage)
	}
	allocations := testing.AllocsPerRun(20, func() {
		engine.CloseIdle(e)
		if r := m.Run(&engine.Call{Input: engine.Input{Payload: []byte("hello")}}); r.End.Cause != abi.Returned {
			t.Fatal(r.End)
		}
	})
	if allocations > 1000 {
		t.Errorf("a run on a new instance allocates %.0f times", allocations)
	}
}
