package config_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/store/limit"
)

func TestCPUOfARun(t *testing.T) {
	for _, tc := range []struct {
		limits, sidecar string
		want            time.Duration
		warnings        int
	}{
		{"", "", 0, 0},
		{"", `cpu = "50ms"`, 50 * time.Millisecond, 0},
		{`cpu = "1s"`, "", time.Second, 0},
		{`cpu = "1s"`, `cpu = "none"`, 0, 0},
		{`max_cpu = "2s"`, "", 2 * time.Second, 0},
		{`max_cpu = "2s"`, `cpu = "3s"`, 2 * time.Second, 1},
		{`max_cpu = "2s"`, `cpu = "none"`, 2 * time.Second, 1},
		{"max_cpu = \"2s\"\n[handlers.resize]\ncpu = \"none\"", `cpu = "3s"`, 0, 0},
	} {
		r := resolve(t, parse(t, minimal+"[limits]\n"+tc.limits), sidecar(t, tc.sidecar, false))
		if r.Handler.CPU != tc.want || len(r.Warnings) != tc.warnings {
			t.Errorf("limits %q and sidecar %q: cpu = %s with warnings %v, want %s with %d",
				tc.limits, tc.sidecar, r.Handler.CPU, r.Warnings, tc.want, tc.warnings)
		}
	}
}

func TestBudgetAmongLimits(t *testing.T) {
	for text, want := range map[string]limit.Limit{
		`{ cpu = "10m/h" }`:                    {CPU: 10 * time.Minute, Per: time.Hour},
		`{ cpu = "1.5s per 10s" }`:             {CPU: 1500 * time.Millisecond, Per: 10 * time.Second},
		`{ cpu = "9h/30d", key = "header:T" }`: {CPU: 9 * time.Hour, Per: 30 * 24 * time.Hour, Key: "header:T"},
	} {
		got := handler(t, parse(t, minimal), "resize", sidecar(t, "limits = ["+text+"]", false)).Limits
		if len(got) != 1 || got[0] != want {
			t.Errorf("limits = [%s] gives %+v, want %+v", text, got, want)
		}
	}
}
