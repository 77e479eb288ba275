package config_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/config"
	internalconfig "github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

const withPlans = `
[brokers.x]
driver = "loft"
[queues.default]
broker = "x"
[queues.other]
broker = "x"
[store]
handlers = true
key = "env:KEY"
[limits]
memory = "1GiB"
instances = "reuse"
send_total = 0
[plans.bare]
[plans.inner]
http = { allow = ["*.corp.example", "api.example.com", "http://10.0.0.5"], allow_private = ["10.0.0.5"] }
[plans.basic]
timeout = "10s"
cpu = "1s"
rate = "10/s"
limits = [{ running = 2 }, { rate = "60/m" }, { cpu = "1m/h" }]
retry = { max_attempts = 5 }
kv = { max_keys = 10, max_bytes = "1KiB" }
send = ["default", "other/notify"]
http = { allow = ["*"], calls = 7 }
`

func plansConfig(t *testing.T, more string) *config.Config {
	return parse(t, withPlans+more, "KEY", "sixteen or more characters", "HOME", "/root")
}

func TestHandlerWithoutSettingsGetsItsPlan(t *testing.T) {
	c := plansConfig(t, "[handlers.job]\nsecrets = { HOME = 'env:HOME' }\ntimeout = '1h'")
	r, excess, err := c.ResolveInPlan("basic", "job", nil)
	if err != nil || len(excess) > 0 {
		t.Fatalf("ResolveInPlan() = %v, %v, want neither", excess, err)
	}
	h := r.Handler
	got := fmt.Sprint(h.Job, " ", h.Plan, " ", h.Timeout, h.CPU, h.Memory>>20, h.Concurrency, h.SendTotal, " ", h.Instances, " ", len(h.Limits),
		*h.KV, h.Send, h.HTTP == nil, len(h.Secrets), h.SendAsCustomer, r.AutoInstances, len(r.Warnings))
	if want := "job basic 10s 1s 64 4 1000 fresh 3 {10 1024 } [default other/notify] true 0 true false 1"; got != want {
		t.Errorf("the handler has %q, want %q", got, want)
	}
	if c.Customer != "header:Customer" {
		t.Errorf("the key of customers is %q, want the default for plans", c.Customer)
	}
}

func TestHandlerStaysBelowItsPlan(t *testing.T) {
	c := plansConfig(t, "")
	r, excess, err := c.ResolveInPlan("basic", "job", []byte(`
timeout = "2s"
rate = "100/m"
limits = [{ running = 1 }, { running = 9, key = "header:Shop" }]
retry = { max_attempts = 2 }
kv = { max_keys = 3 }
send = ["default/next"]
http = { allow = ["api.example.com", "*.example.org"] }
config = { path = "env:HOME" }`))
	if err != nil || len(excess) > 0 {
		t.Fatalf("ResolveInPlan() = %v, %v, want neither", excess, err)
	}
	h := r.Handler
	got := fmt.Sprint(h.Timeout, h.Rate, h.Retry.MaxAttempts, *h.KV, h.Send, h.HTTP.Allow, h.HTTP.Calls, h.Config)
	if want := "2s 100/m 2 {3 1024 } [default/next] [api.example.com *.example.org] 7 map[path:env:HOME]"; got != want {
		t.Errorf("the handler has %q, want %q", got, want)
	}
	want := []limit.Limit{{Running: 1}, {Starts: 60, Per: time.Minute}, {CPU: time.Minute, Per: time.Hour}, {Running: 9, Key: "header:Shop"}}
	if !slices.Equal(h.Limits, want) {
		t.Errorf("the limits are %+v, want %+v", h.Limits, want)
	}
	if !reflect.DeepEqual(c.Plans, plansConfig(t, "").Plans) {
		t.Error("the sidecar has changed the plan")
	}
}

// Whatever is more than the plan allows is named, and leaves the handler with no more than a handler without settings has.
func TestMoreThanThePlanAllows(t *testing.T) {
	c := plansConfig(t, "")
	for _, tc := range []struct{ plan, sidecar, want string }{
		{"basic", `timeout = "11s"`, `job.toml:1: timeout: "11s" is more than plan basic allows, which is 10s`},
		{"basic", `cpu = "none"`, "cpu: "},
		{"basic", `memory = "65MiB"`, "which is 64MiB"},
		{"basic", `concurrency = 0`, "concurrency: 0 is more"},
		{"basic", `send_total = 0`, "send_total: "},
		{"basic", `log = "1MiB"`, "log: "},
		{"basic", `result = "2MiB"`, "result: "},
		{"basic", `start_timeout = "1h"`, "start_timeout: "},
		{"basic", `rate = "none"`, "rate: "},
		{"basic", `rate = "601/m"`, "which is 10/s"},
		{"basic", `limits = [{ running = 3 }]`, "which is running = 2"},
		{"basic", `limits = [{ rate = "2/s" }]`, `which is rate = "60/m"`},
		{"basic", `limits = [{ cpu = "2m/h" }]`, `limits: cpu = "2m/1h" is more`},
		{"basic", `retry = { max_attempts = 6 }`, "retry.max_attempts: 6"},
		{"basic", `kv = { max_keys = 11 }`, "kv.max_keys: 11"},
		{"basic", `kv = { max_bytes = "2KiB" }`, "kv.max_bytes: 2KiB"},
		{"basic", `send = ["default", "other/notify", "other"]`, `send: "other" is more`},
		{"basic", `http = { allow = ["http://example.com"] }`, "the plan has [*]"},
		{"basic", `http = { allow = ["10.0.0.5"] }`, "not public"},
		{"basic", `http = { allow = ["[::ffff:127.0.0.1]"] }`, "not public"},
		{"basic", `http = { allow = ["db.localhost"] }`, "the host itself"},
		{"inner", `http = { allow = ["*"] }`, "is not allowed by plan inner"},
		{"inner", `http = { allow = ["*.api.example.com"] }`, "is not allowed by plan inner"},
		{"inner", `http = { allow = ["http://10.0.0.5:81"] }`, "is not allowed by plan inner"},
		{"bare", `http = { allow = ["example.com"] }`, "http: is not allowed by plan bare"},
		{"bare", `kv = {}`, "kv: is not allowed"},
		{"bare", `send = ["default"]`, "which is an empty list"},
		{"bare", `retry = { max_attempts = 1 }`, "retry: is not allowed"},
	} {
		r, excess, err := c.ResolveInPlan(tc.plan, "job", []byte(tc.sidecar))
		if err != nil || len(excess) != 1 || !strings.Contains(excess[0].String(), tc.want) {
			t.Errorf("%s in plan %s: got %v, %v, want one excess with %q", tc.sidecar, tc.plan, excess, err, tc.want)
		}
		if plain, _, _ := c.ResolveInPlan(tc.plan, "job", nil); !reflect.DeepEqual(r.Handler, plain.Handler) {
			t.Errorf("%s in plan %s gives %+v, want %+v", tc.sidecar, tc.plan, r.Handler, plain.Handler)
		}
	}
}

func TestKeysThatNoPlanAllows(t *testing.T) {
	c := plansConfig(t, "")
	for _, sidecar := range []string{`sql = "main"`, `tcp = { allow = ["a:1"] }`, `dns = true`, `folders = { "/a" = "/etc" }`,
		`secrets = { A = "env:HOME" }`, `config = { a = "${HOME}" }`, `send_as_customer = false`, `priority = "high"`, `instances = "worker"`,
		`compile_time = "1h"`, `compile_memory = "9GiB"`, `optimize = false`, `durable = true`, `record = { share = 1 }`, `unique = true`,
		`sha256 = "a"`, `plan = "gold"`, `customer = "other"`, `kv = { bucket = "other" }`, `retry = { max_stalls = 99 }`,
		`http.allow_private = ["10.0.0.0/8"]`, `http.proxy = "http://10.0.0.1"`, `http.roots = "/etc/passwd"`, `http.inject = {}`,
		`http.certificates = {}`, `http.aws = {}`, `http.calls = 9`,
	} {
		key, _, _ := strings.Cut(sidecar, " ")
		if _, _, err := c.ResolveInPlan("basic", "job", []byte(sidecar)); err == nil || !strings.Contains(err.Error(), "job.toml:1: "+key) {
			t.Errorf("%s: got %v, want an error that names the key", sidecar, err)
		}
	}
}

func TestChangeOfAPlan(t *testing.T) {
	before, after := plansConfig(t, ""), plansConfig(t, "memory = '32MiB'\n[plans.new]\ntimeout = '1s'")
	applies, _ := config.Diff(before, after)
	if want := []string{"plans.basic.memory", "plans.new"}; !slices.Equal(applies, want) {
		t.Errorf("Diff() applies %v, want %v", applies, want)
	}
	if before.Sections(nil)["plans.basic"] == after.Sections(nil)["plans.basic"] {
		t.Error("two different plans have the same hash")
	}
	if !reflect.DeepEqual(before.Sections(nil), plansConfig(t, "").Sections(nil)) {
		t.Error("the same plans have different hashes")
	}
}

// Each amount has an account of its own. If it replaced the plan's, each deploy with a slightly lower one would get a new budget.
func TestStricterBudgetLeavesThePlansInForce(t *testing.T) {
	c := plansConfig(t, "")
	ofPlan := []limit.Limit{{Running: 2}, {Starts: 60, Per: time.Minute}, {CPU: time.Minute, Per: time.Hour}}
	for own, want := range map[string][]limit.Limit{
		"59s/h": append(slices.Clone(ofPlan), limit.Limit{CPU: 59 * time.Second, Per: time.Hour}),
		"1m/h":  ofPlan,
	} {
		r, excess, err := c.ResolveInPlan("basic", "job", fmt.Appendf(nil, "limits = [{ cpu = %q }]", own))
		if err != nil || len(excess) > 0 || !slices.Equal(r.Handler.Limits, want) {
			t.Errorf("with a budget of %s, the limits are %+v (%v, %v), want %+v", own, r.Handler.Limits, excess, err, want)
		}
	}
}

// What one place redacts, another place cannot show. Only the operator can undo hide_payload.
func TestRedactedNamesAddUp(t *testing.T) {
	c := plansConfig(t, "[plans.strict]\nhide_payload = true\nredact = ['plan']\n[handlers.own]\nredact = ['own']\nhide_payload = false\n")
	c.Limits.Default.Redact = []string{"all"}
	sidecar, err := config.ParseSidecar("own.toml", []byte("redact = ['side']\nhide_payload = true"), false)
	if err != nil {
		t.Fatal(err)
	}
	for job, want := range map[string]string{"own": "[all own side] false", "other": "[all side] true"} {
		if h, err := c.Handler(job, sidecar); err != nil || fmt.Sprint(h.Redacted(), h.HidePayload) != want {
			t.Errorf("the handler %s has %v %v, %v; want %s", job, h.Redacted(), h.HidePayload, err, want)
		}
	}
	r, _, err := c.ResolveInPlan("strict", "job", []byte("redact = ['side']\nhide_payload = false"))
	if got := fmt.Sprint(r.Handler.Redacted(), r.Handler.HidePayload); err != nil || got != "[all plan side] true" {
		t.Errorf("a handler of the plan has %s, %v; want [all plan side] true", got, err)
	}
	if got := c.Plans["strict"].Handler.Redact; !slices.Equal(got, []string{"plan"}) {
		t.Errorf("afterwards the plan redacts %q, want only plan", got)
	}
}

func TestBoundsRefuseOnlyNewSidecars(t *testing.T) {
	c := plansConfig(t, "")
	list := func(format string, n int) string {
		var entries []string
		for i := range n {
			entries = append(entries, fmt.Sprintf(format, i))
		}
		return strings.Join(entries, ", ")
	}
	for sidecar, want := range map[string]string{
		"redact = [" + list(`"f%d"`, 100) + "]":          "",
		"redact = [" + list(`"f%d"`, 101) + "]":          "redact: has 101 entries, and a handler of a plan can have 100",
		"redact = [" + list(`"%0129d"`, 1) + "]":         "of 129 bytes",
		"send = [" + list(`"default/j%d"`, 101) + "]":    "send: has 101 entries",
		"config = {" + list(`k%d = "v"`, 257) + "}":      "config: has 257 entries",
		"random_at_start = [" + list(`"p%d"`, 101) + "]": "random_at_start: has 101 entries",
		`limits = [{ running = 1 }]`:                     "",
		`limits = [{ rate = "1/d", key = "json:/k" }]`:   "limits: cannot have a key",
	} {
		err := internalconfig.CheckNewInPlan(c, "basic", "job", []byte(sidecar))
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("CheckNewInPlan(%.50s) = %v, want %q", sidecar, err, want)
		}
		r, excess, err := c.ResolveInPlan("basic", "job", []byte(sidecar))
		if err != nil || len(excess) > 0 || (strings.HasPrefix(want, "redact") && len(r.Handler.Redact) != 101) {
			t.Errorf("ResolveInPlan(%.50s) = %v, %v with %d names to redact, want it whole", sidecar, excess, err, len(r.Handler.Redact))
		}
	}
}
