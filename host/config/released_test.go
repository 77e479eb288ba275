package config_test

import (
	"testing"

	"github.com/guesthand/guesthand/host/config"
)

func resolve(t *testing.T, c *config.Config, s *config.Sidecar) config.Resolved {
	t.Helper()
	r, err := c.Resolve("resize", s)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// "auto" is the default wherever it is written, and wins over other places like any value.
func TestAutoInstances(t *testing.T) {
	const limits, own = "[limits]\ninstances = ", "\n[handlers.resize]\ninstances = "
	for _, tt := range []struct {
		config, sidecar, want string
		auto                  bool
	}{
		{"", "", "fresh", true},
		{limits + `"auto"`, "", "fresh", true},
		{own + `"auto"`, "", "fresh", true},
		{"", `instances = "auto"`, "fresh", true},
		{limits + `"reuse"`, `instances = "auto"`, "fresh", true},
		{own + `"auto"`, `instances = "reuse"`, "fresh", true},
		{limits + `"fresh"`, "", "fresh", false},
		{own + `"fresh"`, `instances = "auto"`, "fresh", false},
		{limits + `"auto"`, `instances = "reuse"`, "reuse", false},
	} {
		r := resolve(t, parse(t, minimal+tt.config), sidecar(t, tt.sidecar, false))
		if r.Handler.Instances != tt.want || r.AutoInstances != tt.auto {
			t.Errorf("%q with the sidecar %q: %s, auto %v; want %s, %v",
				tt.config, tt.sidecar, r.Handler.Instances, r.AutoInstances, tt.want, tt.auto)
		}
	}
}

// A collector may need headers that a handler may not set.
func TestTraceHeadersMayHaveAnyName(t *testing.T) {
	c := parse(t, minimal+"[trace]\nendpoint = \"http://127.0.0.1:4318\"\nheaders = { Proxy-Authorization = \"env:A\", Host = \"env:A\" }",
		"A", "a")
	if h := c.Trace.Headers; h["Proxy-Authorization"] != "a" || h["Host"] != "a" {
		t.Errorf("headers: %v", map[string]string(h))
	}
}
