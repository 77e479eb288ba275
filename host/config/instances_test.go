package config_test

import (
	"slices"
	"testing"

	"github.com/guesthand/guesthand/host/config"
)

// Go programs read and set Limits.Default.Instances, so it always names a mode.
func TestDefaultInstancesNameAMode(t *testing.T) {
	auto, fresh := parse(t, minimal+"[limits]\ninstances = \"auto\""), parse(t, minimal+"[limits]\ninstances = \"fresh\"")
	for name, c := range map[string]*config.Config{"no file": config.Defaults(), "no key": parse(t, minimal), "auto": auto, "fresh": fresh} {
		if got := c.Limits.Default.Instances; got != "fresh" {
			t.Errorf("%s: %q, want fresh", name, got)
		}
	}
	if applies, _ := config.Diff(auto, fresh); !slices.Equal(applies, []string{"limits.instances"}) {
		t.Errorf("a reload from auto to fresh applies %q", applies)
	}
	auto.Limits.Default.Instances = "reuse"
	if r := resolve(t, auto, nil); r.Handler.Instances != "reuse" || r.AutoInstances {
		t.Errorf("a program has set reuse, and gets %q, auto %v", r.Handler.Instances, r.AutoInstances)
	}
}
