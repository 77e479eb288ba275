package config_test

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/config"
)

func sidecar(t *testing.T, text string, trusted bool) *config.Sidecar {
	t.Helper()
	s, err := config.ParseSidecar("plugins/resize.toml", []byte(text), trusted)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// config.toml wins over the sidecar key by key, the sidecar over the defaults.
func TestHandlerMerge(t *testing.T) {
	c := parse(t, minimal+"[limits]\ntimeout = \"7s\"\nerror = \"1KiB\"\n[handlers.resize]\ntimeout = \"1m\"\nconcurrency = 0\n"+
		"rate = \"none\"\nretry = { max_attempts = 9 }\nconfig = { a = \"operator\", b = \"operator\" }\n")
	s := sidecar(t, "timeout = \"2m\"\nmemory = \"128MiB\"\nconcurrency = 4\nrate = \"5/s\"\ninstances = \"fresh\"\n"+
		"retry = { max_attempts = 2, max_delays = 3 }\n", false)
	h := handler(t, c, "resize", s)
	want := handler(t, config.Defaults(), "resize", nil)
	want.Timeout, want.Memory, want.Instances, want.Error = time.Minute, 128<<20, "fresh", 1<<10
	want.Config = map[string]string{"a": "operator", "b": "operator"}
	if h.Retry == nil || h.Retry.MaxAttempts != 9 || h.Retry.MaxDelays != 0 {
		t.Errorf("retry %+v, want config.toml's as a whole", h.Retry)
	}
	h.Retry = nil
	if !reflect.DeepEqual(h, want) {
		t.Errorf("got %+v, want %+v", h, want)
	}
	if other := handler(t, c, "other", nil); other.Timeout != 7*time.Second || other.Config != nil {
		t.Errorf("another job: %+v, want the defaults of [limits]", other)
	}
}

func TestSidecarRefused(t *testing.T) {
	t.Setenv("GUESTHAND_TEST", "hunter2")
	for text, want := range map[string]string{
		"secrets = { A = \"env:HOME\" }\nconfig = { a = \"b\" }\nhttp = {}\nkv = {}\nsend = []": "5 of: grants access, so it can only be set in config.toml, under [handlers.resize]",
		"payload = \"1GiB\"\nsha256 = \"x\"":                                                    "2 of: can only be set in config.toml",
		"timeot = \"1s\"":                                                                       "1 of: unknown key; did you mean timeout?",
		"timeout = \"${GUESTHAND_TEST}\"":                                                       "1 of: environment variables are not allowed here",
		"timeout = \"soon\"\nretry = 3":                                                         "2 of: ; write",
		"timeout = ":                                                                            "1 of: syntax: ",
	} {
		_, err := config.ParseSidecar("plugins/resize.toml", []byte(text), false)
		var bad *config.Error
		if !errors.As(err, &bad) {
			t.Errorf("%q: got %v, want an *Error", text, err)
			continue
		}
		count, sentence, _ := strings.Cut(want, " of: ")
		if len(bad.Issues) != int(count[0]-'0') || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %d issues, want %s:\n%v", text, len(bad.Issues), count, err)
		}
		for i, issue := range bad.Issues {
			if issue.File != "plugins/resize.toml" || issue.Line != i+1 || !strings.Contains(issue.Text, sentence) {
				t.Errorf("%q: got %v, want %q on line %d", text, issue, sentence, i+1)
			}
		}
	}
}

func TestSidecarTrusted(t *testing.T) {
	t.Setenv("GUESTHAND_TEST", "from env")
	text := "secrets = { A = \"env:GUESTHAND_TEST\" }\nconfig = { a = \"${GUESTHAND_TEST}\", b = \"sidecar\" }\n"
	s := sidecar(t, text, true)
	c := parse(t, "trust_sidecars = true\n"+minimal+"[handlers.resize]\nconfig = { b = \"operator\" }\n")
	h := handler(t, c, "resize", s)
	if h.Secrets["A"] != "from env" || !reflect.DeepEqual(h.Config, map[string]string{"a": "from env", "b": "operator"}) {
		t.Errorf("got %v and %v", map[string]string(h.Secrets), h.Config)
	}
	web, err := config.ParseSidecar("resize.toml", []byte(`http = { allow = ["api.example.com"] }`), true)
	if err != nil {
		t.Fatal(err)
	}
	if h := handler(t, c, "resize", web); h.HTTP == nil || len(h.HTTP.Allow) != 1 {
		t.Errorf("http: %+v", h.HTTP)
	}
	// Trust may be withdrawn while the sidecar is loaded.
	if _, err := parse(t, minimal).Handler("resize", s); err == nil || !strings.Contains(err.Error(), "not trusted") {
		t.Errorf("without trust: %v", err)
	}
}

// A sidecar gets at most the maximums in [limits], with a warning. config.toml may exceed them.
func TestSidecarCeilings(t *testing.T) {
	for _, tt := range []struct{ text, same, higher, own, want string }{
		{`memory = "1GiB"`, `memory = "256MiB"`, `max_memory = "1GiB"`, `memory = "2GiB"`,
			"memory: 1GiB is over this host's maximum, so 256MiB is used; raise limits.max_memory"},
		{`timeout = "15m"`, `timeout = "10m"`, `max_timeout = "15m"`, `timeout = "200d"`,
			"timeout: 15m is over this host's maximum, so 10m is used; raise limits.max_timeout"},
		{`retry = { max_attempts = 1000 }`, `retry = { max_attempts = 100 }`, `max_attempts = 1000`, `retry = { max_attempts = 0 }`,
			"retry.max_attempts: 1000 is over this host's maximum, so 100 is used; raise limits.max_attempts"},
		{`retry = { max_attempts = 0 }`, `retry = { max_attempts = 100 }`, ``, `retry = {}`,
			"retry.max_attempts: 0 (no limit) is over this host's maximum, so 100 is used; raise limits.max_attempts"},
		{`retry = { max_stalls = 10 }`, `retry = { max_stalls = 5 }`, `max_stalls = 10`, `retry = { max_stalls = 7 }`,
			"retry.max_stalls: 10 is over this host's maximum, so 5 is used; raise limits.max_stalls"},
	} {
		s, c := sidecar(t, "\n"+tt.text+"\n", false), parse(t, minimal)
		key, _, _ := strings.Cut(tt.text, " ")
		want := "plugins/resize.toml:2: " + tt.want + " in config.toml, or set " + key + " there under [handlers.resize]"
		r := resolve(t, c, s)
		if len(r.Warnings) != 1 || r.Warnings[0].String() != want {
			t.Errorf("%s: got %v, want %s", tt.text, r.Warnings, want)
		}
		if maximum := resolve(t, c, sidecar(t, tt.same, false)); len(maximum.Warnings) > 0 || !reflect.DeepEqual(r.Handler, maximum.Handler) {
			t.Errorf("%s: got %+v, want %+v without a warning", tt.text, r.Handler, maximum)
		}
		if tt.higher != "" {
			raised := resolve(t, parse(t, minimal+"[limits]\n"+tt.higher+"\n"), s)
			asked := handler(t, parse(t, minimal+"[handlers.resize]\n"+tt.text+"\n"), "resize", nil)
			if len(raised.Warnings) > 0 || !reflect.DeepEqual(raised.Handler, asked) {
				t.Errorf("%s with %s: got %+v, want %+v", tt.text, tt.higher, raised, asked)
			}
		}
		if r := resolve(t, parse(t, minimal+"[handlers.resize]\n"+tt.own+"\n"), s); len(r.Warnings) > 0 {
			t.Errorf("%s: a warning although config.toml sets the key: %v", tt.text, r.Warnings)
		}
	}
}

// limits.max_concurrency also holds for a module whose sidecar does not set concurrency.
func TestConcurrencyCeiling(t *testing.T) {
	c := parse(t, minimal+"[limits]\nmax_concurrency = 4\n[handlers.other]\nconcurrency = 0\n")
	for text, want := range map[string]int{"": 4, "concurrency = 0": 4, "concurrency = 3": 3} {
		if h := handler(t, c, "resize", sidecar(t, text, false)); h.Concurrency != want {
			t.Errorf("%q: %d, want %d", text, h.Concurrency, want)
		}
	}
	if r := resolve(t, c, sidecar(t, "concurrency = 5", false)); r.Handler.Concurrency != 4 || len(r.Warnings) != 1 {
		t.Errorf("over the ceiling: %d with %v, want 4 and a warning", r.Handler.Concurrency, r.Warnings)
	}
	if h := handler(t, c, "other", nil); h.Concurrency != 0 {
		t.Errorf("config.toml gives %d, want 0", h.Concurrency)
	}
}

func TestSidecarStaysWithinBucketsAndJobs(t *testing.T) {
	const text = "trust_sidecars = true\n[brokers.b]\ndriver = \"memory\"\n[queues.q]\nbroker = \"b\"\nserves = [\"a\"]\n"
	c, err := config.Parse("config.toml", []byte(text), env(), kinds)
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ job, sidecar, want string }{
		{"guesthand.hosts", "kv = {}", "bucket guesthand.hosts is reserved"},
		{"any-tally.0123456789abcdef01234567", "kv = {}", "is reserved"},
		{"vote-tally.2026", "kv = {}", ""},
		{"guesthand-hosts", "kv = {}", ""},
		{"b", `send = ["q/refund"]`, `queue q does not serve the job "refund"`},
		{"b", `send = ["q/a"]`, ""},
	} {
		s, err := config.ParseSidecar(tt.job+".toml", []byte(tt.sidecar), true)
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.Handler(tt.job, s)
		if (err == nil) != (tt.want == "") || (err != nil && !strings.Contains(err.Error(), tt.want)) {
			t.Errorf("Handler(%q) with %s = %v, want %q", tt.job, tt.sidecar, err, tt.want)
		}
	}
}
