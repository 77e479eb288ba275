package config_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

const minimal = "[brokers.x]\ndriver = \"memory\"\n[queues.default]\nbroker = \"x\"\n"

func parse(t *testing.T, text string, pairs ...string) *config.Config {
	t.Helper()
	c, err := config.Parse(filepath.Join(t.TempDir(), "config.toml"), []byte(text), env(pairs...), kinds)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func handler(t *testing.T, c *config.Config, job string, s *config.Sidecar) config.Handler {
	t.Helper()
	h, err := c.Handler(job, s)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// Two tables are a whole configuration; everything else has the documented default.
func TestMinimal(t *testing.T) {
	c := parse(t, minimal)
	dir := c.Dir
	want := config.Queue{Name: "default", Broker: "x", Concurrency: 16, Lease: 30 * time.Second,
		UnknownJob: config.UnknownJob{Wait: 30 * time.Second, Tries: 10},
		DeadKeep:   30 * 24 * time.Hour, DeadMax: 100000, Create: true}
	if got := c.Queues["default"]; !reflect.DeepEqual(got, want) {
		t.Errorf("queue: got %+v, want %+v", got, want)
	}
	h := handler(t, c, "resize", nil)
	wantHandler := config.Handler{Job: "resize", Timeout: 30 * time.Second, Memory: 64 << 20, Instances: "fresh", Recycle: 10000,
		Payload: 8 << 20, Result: 1 << 20, Error: 16 << 10, Log: 256 << 10, CallDepth: 10000, SendMax: 10_000, SendTotal: 1_000_000, SendBytes: 16 << 20,
		StartTimeout: 30 * time.Second, CompileMemory: 2 << 30, CompileTime: 2 * time.Minute, Optimize: true}
	if !reflect.DeepEqual(h, wantHandler) {
		t.Errorf("handler: got %+v, want %+v", h, wantHandler)
	}
	type rest struct {
		plugins, data string
		drain         time.Duration
		admin         config.Admin
		ledger        config.Ledger
		log           config.Log
		ceiling       uint64
	}
	got := rest{c.Plugins, c.Data, c.Drain, c.Admin, c.Ledger, c.Log, c.Limits.Memory}
	wantRest := rest{filepath.Join(dir, "plugins"), filepath.Join(dir, "data"), 25 * time.Second,
		config.Admin{Listen: "127.0.0.1:7070"},
		config.Ledger{Driver: "sqlite", Path: filepath.Join(dir, "data", "ledger.db"), Keep: 7 * 24 * time.Hour, Max: 1 << 30, Logs: 4 << 10},
		config.Log{Level: "info"}, 256 << 20}
	if !reflect.DeepEqual(got, wantRest) {
		t.Errorf("got %+v, want %+v", got, wantRest)
	}
	if len(c.Warnings) != 1 || c.Warnings[0].Line != 3 || !strings.Contains(c.Warnings[0].Text, "after its first failure") {
		t.Errorf("warnings: %v, want one for the queue without a retry", c.Warnings)
	}
}

func TestDefaults(t *testing.T) {
	c := config.Defaults()
	if len(c.Brokers)+len(c.Queues) != 0 || !filepath.IsAbs(c.Data) || c.Ledger.Path != filepath.Join(c.Data, "ledger.db") {
		t.Errorf("got %+v", c)
	}
	if loaded, err := config.Load("", kinds); err != nil || !reflect.DeepEqual(loaded, c) {
		t.Errorf("Load of no file: %+v, %v", loaded, err)
	}
}

// What follows from another key follows it, unless it is written itself.
func TestDerived(t *testing.T) {
	c := parse(t, "data = \"/var/lib/guesthand\"\n[brokers.a]\ndriver = \"loft\"\n[brokers.b]\ndriver = \"loft\"\ndir = \"b\"\n"+
		"[queues.q]\nbroker = \"a\"\nretry = {}\n[limits]\nmemory = \"1GiB\"\n")
	if c.Brokers["a"].Dir() != "/var/lib/guesthand/loft" || c.Brokers["b"].Dir() != filepath.Join(c.Dir, "b") {
		t.Errorf("broker directories %q and %q", c.Brokers["a"].Dir(), c.Brokers["b"].Dir())
	}
	if c.Ledger.Path != "/var/lib/guesthand/ledger.db" {
		t.Errorf("ledger %q", c.Ledger.Path)
	}
	if c.Limits.Memory != 1<<30 {
		t.Errorf("ceiling %d is below what every handler has", c.Limits.Memory)
	}
}

func TestValues(t *testing.T) {
	c := parse(t, `drain = 90
[brokers.x]
driver = "loft"
sync = "always"
[brokers.n]
driver = "pigeon"
url = "pigeon://a:4222, dove://b"
[queues.default]
broker = "x"
dead = { keep = "none", max = 0 }
unknown_job = { tries = 0 }
jobs = { "com.acme.Order" = "order" }
[queues.default.loft]
stream = "ORDERS"
[handlers.resize]
timeout = "2 m"
memory = 1048576
rate = "100/m"
limits = [
  { running = 5, key = "header:Tenant" },
  { rate = "100/m", key = "json:/account/id" },
  { running = 50 },
]
instances = "reuse"
sha256 = "E3B0C44298FC1C149AFBF4C8996FB92427AE41E4649B934CA495991B7852B855"
function = "run"
config = { quality = "${Q}", cost = "$$5", empty = "" }
[admin]
listen = "none"
[ledger]
driver = "none"
keep = "none"
max = "none"
[log]
format = "json"
`, "Q", "85")
	q, h := c.Queues["default"], handler(t, c, "resize", nil)
	checks := map[string][2]any{
		"drain":       {c.Drain, 90 * time.Second},
		"sync":        {c.Brokers["x"].Settings.Text("sync"), "always"},
		"url":         {c.Brokers["n"].Settings.Text("url"), "pigeon://a:4222, dove://b"},
		"dead":        {[2]int{int(q.DeadKeep), q.DeadMax}, [2]int{0, 0}},
		"unknown_job": {q.UnknownJob, config.UnknownJob{Wait: 30 * time.Second}},
		"jobs":        {q.Jobs, map[string]string{"com.acme.Order": "order"}},
		"names":       {q.Names, map[string]string{"stream": "ORDERS"}},
		"timeout":     {h.Timeout, 2 * time.Minute},
		"memory":      {h.Memory, uint64(1 << 20)},
		"rate":        {h.Rate, config.Rate{N: 100, Per: time.Minute}},
		"limits": {h.Limits, []limit.Limit{{Running: 5, Key: "header:Tenant"}, {Starts: 100, Per: time.Minute, Key: "json:/account/id"},
			{Running: 50}}},
		"instances": {h.Instances, "reuse"},
		"sha256":    {h.SHA256[:4], "e3b0"},
		"function":  {h.Function, "run"},
		"config":    {h.Config, map[string]string{"quality": "85", "cost": "$5", "empty": ""}},
		"listen":    {c.Admin.Listen, ""},
		"ledger":    {[3]any{c.Ledger.Driver, c.Ledger.Keep, c.Ledger.Max}, [3]any{"none", time.Duration(0), int64(0)}},
		"log":       {c.Log, config.Log{Level: "info", Format: "json"}},
	}
	for name, pair := range checks {
		if !reflect.DeepEqual(pair[0], pair[1]) {
			t.Errorf("%s: got %+v, want %+v", name, pair[0], pair[1])
		}
	}
}

func TestRetry(t *testing.T) {
	with := func(change func(*policy.Policy)) policy.Policy {
		p := policy.Default()
		change(&p)
		return p
	}
	for text, want := range map[string]policy.Policy{
		`{}`:                   policy.Default(),
		`{ max_attempts = 0 }`: with(func(p *policy.Policy) { p.MaxAttempts = 0 }),
		`{ backoff = "none" }`: with(func(p *policy.Policy) { p.Backoff = policy.None }),
		`{ backoff = "fixed", delay = "1d", jitter = false }`: with(func(p *policy.Policy) {
			p.Backoff, p.Delay, p.Jitter = policy.Fixed, 24*time.Hour, policy.NoJitter
		}),
		`{ base = 2, factor = 3, max = 2 }`: with(func(p *policy.Policy) {
			p.Base, p.Factor, p.Max = 2*time.Second, 3, 2*time.Second
		}),
		`{ jitter = true }`:   policy.Default(),
		`{ jitter = "full" }`: with(func(p *policy.Policy) { p.Jitter = policy.FullJitter }),
		`{ max = "none" }`:    with(func(p *policy.Policy) { p.Max = abi.MaxDelay }),
		`{ base = "30" }`:     with(func(p *policy.Policy) { p.Base = 30 * time.Second }),
		`{ max_delays = 3, max_stalls = 0, max_age = "30d", max_wait = "none" }`: with(func(p *policy.Policy) {
			p.MaxDelays, p.MaxStalls, p.MaxAge = 3, 0, 30*24*time.Hour
		}),
	} {
		c := parse(t, minimal+"retry = "+text+"\n")
		if got := c.Policy("default", handler(t, c, "j", nil)); got != want {
			t.Errorf("%s: got %+v, want %+v", text, got, want)
		}
		if len(c.Warnings) != 0 {
			t.Errorf("%s: warnings %v", text, c.Warnings)
		}
	}
	for key, text := range map[string]string{
		"base":   `{ backoff = "none", base = "1s" }`,
		"jitter": `{ backoff = "fixed", delay = "1s", jitter = true }`,
	} {
		c := parse(t, minimal+"retry = "+text+"\n")
		if len(c.Warnings) != 1 || c.Warnings[0].Key != "queues.default.retry."+key {
			t.Errorf("%s: warnings %v, want one for %s, which has no effect", text, c.Warnings, key)
		}
	}
}

// The handler's own, else the queue's, else none; never a mixture.
func TestPolicy(t *testing.T) {
	c := parse(t, minimal+"retry = { max_attempts = 7, max_delays = 2 }\n[queues.bare]\nbroker = \"x\"\n"+
		"[queues.single]\nbroker = \"x\"\nhandler = \"own\"\n[handlers.own]\nretry = { max_attempts = 9 }\n")
	for _, tt := range []struct {
		queue, job          string
		attempts, maxDelays int
	}{
		{"default", "own", 9, 0}, {"default", "other", 7, 2}, {"bare", "own", 9, 0}, {"bare", "other", 1, 0}, {"nowhere", "other", 1, 0},
	} {
		got := c.Policy(tt.queue, handler(t, c, tt.job, nil))
		if got.MaxAttempts != tt.attempts || got.MaxDelays != tt.maxDelays {
			t.Errorf("%s, %s: got %+v, want %d attempts and %d delays", tt.queue, tt.job, got, tt.attempts, tt.maxDelays)
		}
	}
	if len(c.Warnings) != 1 || c.Warnings[0].Key != "queues.bare" {
		t.Errorf("warnings %v, want one for bare", c.Warnings)
	}
}

func TestSecrets(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "key"), []byte("from file\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	text := minimal + `[handlers.a]
secrets = { ENV = "env:KEY", FILE = "file:key", PLACE = "file:${DIR}/key" }
[admin]
listen = "0.0.0.0:1"
token = "env:KEY"
`
	c, err := config.Parse(filepath.Join(dir, "config.toml"), []byte(text), env("KEY", "from env", "DIR", dir), kinds)
	if err != nil {
		t.Fatal(err)
	}
	var got map[string]string = handler(t, c, "a", nil).Secrets // assignable without a conversion
	want := map[string]string{"ENV": "from env", "FILE": "from file", "PLACE": "from file"}
	if !reflect.DeepEqual(got, want) || c.Admin.Token != "from env" {
		t.Errorf("got %v and %q, want %v", got, c.Admin.Token, want)
	}
}

func TestSecretFileRefused(t *testing.T) {
	dir := t.TempDir()
	for name, size := range map[string]int{"large": 64<<10 + 1, "empty": 0} {
		if err := os.WriteFile(filepath.Join(dir, name), make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]string{"large": "over 64KiB", "empty": "is empty", ".": "not a regular file", "gone": "gone"} {
		text := minimal + "[handlers.a]\nsecrets = { A = \"file:" + name + "\" }\n"
		_, err := config.Parse(filepath.Join(dir, "config.toml"), []byte(text), env(), kinds)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", name, err, want)
		}
	}
}

func TestFind(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("GUESTHAND_CONFIG", "")
	if _, err := config.Find(""); !errors.Is(err, config.ErrNoFile) {
		t.Errorf("nothing named: %v", err)
	}
	for _, name := range []string{"config.toml", "env.toml", "flag.toml"} {
		if err := os.WriteFile(name, []byte(minimal), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct{ flag, env, want string }{
		{"", "", "config.toml"}, {"", "env.toml", "env.toml"}, {"flag.toml", "env.toml", "flag.toml"},
	} {
		t.Setenv("GUESTHAND_CONFIG", tt.env)
		if got, err := config.Find(tt.flag); got != tt.want || err != nil {
			t.Errorf("-c %q, env %q: got %q, %v, want %q", tt.flag, tt.env, got, err, tt.want)
		}
	}
	t.Setenv("GUESTHAND_CONFIG", "gone.toml")
	for flag, source := range map[string]string{"": "$GUESTHAND_CONFIG", "lost.toml": "-c"} {
		_, err := config.Find(flag)
		if !errors.Is(err, fs.ErrNotExist) || errors.Is(err, config.ErrNoFile) || !strings.Contains(err.Error(), source) {
			t.Errorf("-c %q: %v, want it to blame %s", flag, err, source)
		}
	}
}

func TestLoad(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config.toml")
	if _, err := config.Load(file, kinds); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file: %v", err)
	}
	if err := os.WriteFile(file, []byte("\ufeff"+strings.ReplaceAll(minimal, "\n", "\r\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	if c, err := config.Load(file, kinds); err != nil || c.Dir != filepath.Dir(file) {
		t.Errorf("with a byte order mark and CRLF: %v, %v", c, err)
	}
	if err := os.WriteFile(file, []byte(strings.Repeat("#", 1<<20+1)), 0o600); err != nil {
		t.Fatal(err)
	}
	var bad *config.Error
	if _, err := config.Load(file, kinds); !errors.As(err, &bad) || !strings.Contains(err.Error(), "over 1MiB") {
		t.Errorf("a huge file: %v", err)
	}
}

func TestNames(t *testing.T) {
	for name, want := range map[string][2]bool{ // queue, job
		"orders": {true, true}, "a-b_c9": {true, true}, "dead": {false, true}, "a.b": {false, true}, "": {false, false},
		"-a": {false, false}, ".a": {false, false}, "A": {false, false}, "../a": {false, false}, "a\n": {false, false},
		strings.Repeat("a", 48): {true, true}, strings.Repeat("a", 49): {false, true},
	} {
		_, err := config.Parse("", []byte("[queues."+strconv.Quote(name)+"]"), env(), kinds)
		refused := strings.Contains(err.Error(), "not a queue name") || strings.Contains(err.Error(), "name is reserved")
		if got := [2]bool{!refused, config.ValidJob(name)}; got != want {
			t.Errorf("%q: queue, job %v, want %v", name, got, want)
		}
	}
}

func TestNearest(t *testing.T) {
	names := []string{"resize", "order", "github"}
	for written, want := range map[string]string{
		"resiez": "resize", "Resize": "resize", "oder": "order", "githubb": "github", "x": "", "": "", "webhook": "",
	} {
		if got := config.Nearest(written, names); got != want {
			t.Errorf("%q: got %q, want %q", written, got, want)
		}
	}
}

// What a command needs to find a running host is read whatever the rest of the file looks like.
func TestDataDir(t *testing.T) {
	dir := t.TempDir()
	for name, tt := range map[string]struct{ text, want, wrong string }{
		"default":            {"[brokers.b]\n", "data", ""},
		"beside errors":      {"plugins = 3\nnothing = 1\ndata = \"state\"\n[admin]\ntoken = \"env:UNSET\"\n", "state", ""},
		"before bad syntax":  {"data = \"state\"\ndrain = \n", "state", ""},
		"byte order mark":    {"\xef\xbb\xbfdata = \"state\"\r\n", "state", ""},
		"of another table":   {"[x]\ndata = \"state\"\n", "data", ""},
		"environment":        {"data = \"${HOME_OF_IT}/state\"", "/srv/state", ""},
		"environment, unset": {"data = \"${UNSET}\"", "", "UNSET is not set"},
		"no string":          {"data = 3", "", "data is not a string"},
		"bad syntax before":  {"drain = \ndata = \"state\"", "", "config.toml: "},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("HOME_OF_IT", "/srv")
			file := filepath.Join(dir, "config.toml")
			if err := os.WriteFile(file, []byte(tt.text), 0o600); err != nil {
				t.Fatal(err)
			}
			got, err := config.DataDir(file)
			if tt.wrong != "" {
				if err == nil || !strings.Contains(err.Error(), tt.wrong) {
					t.Errorf("got %q, %v, want an error with %q", got, err, tt.wrong)
				}
				return
			}
			want := tt.want
			if !filepath.IsAbs(want) {
				want = filepath.Join(dir, want)
			}
			if err != nil || got != want {
				t.Errorf("got %q, %v, want %q", got, err, want)
			}
		})
	}
}
