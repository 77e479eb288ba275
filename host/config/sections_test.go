package config_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/config"
	inner "github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// Only the sections that differ have other hashes, and secrets do not count.
func TestSections(t *testing.T) {
	hashes := func(secret, text string) map[string]string {
		t.Helper()
		c, err := config.Parse(t.TempDir()+"/config.toml", []byte(text), env("S", secret), kinds)
		if err != nil {
			t.Fatal(err)
		}
		h, err := c.Handler("a", nil)
		if err != nil {
			t.Fatal(err)
		}
		return c.Sections(map[string]config.Handler{"a": h})
	}
	const handler = "[handlers.a]\nsecrets = { K = \"env:S\" }\nretry = {}\n" +
		"http = { allow = [\"api.example.com\"], allow_private = [\"10.0.0.0/8\"], inject = { \"api.example.com\" = { Authorization = \"env:S\" } } }\n"
	const base = minimal + "retry = { jitter = false }\n[schedules.s]\nevery = \"1m\"\nqueue = \"default\"\njob = \"a\"\n" + handler
	first := hashes("one", base)
	if same := hashes("two", "data = \"other\"\n"+base); !maps.Equal(first, same) || len(first) != 3 {
		t.Errorf("%v and %v", first, same)
	}
	for text, want := range map[string]string{
		minimal + "retry = {}\n[schedules.s]\nevery = \"1m\"\nqueue = \"default\"\njob = \"a\"\n" + handler: "queues.default",
		base + "timeout = \"7s\"\n": "handlers.a",
		minimal + "retry = { jitter = false }\n[schedules.s]\nevery = \"2m\"\nqueue = \"default\"\njob = \"a\"\n" + handler: "schedules.s",
	} {
		other := hashes("one", text)
		var differ []string
		for name, hash := range first {
			if other[name] != hash {
				differ = append(differ, name)
			}
		}
		if !slices.Equal(differ, []string{want}) {
			t.Errorf("%q differ, want %s", differ, want)
		}
	}
}

// hashOfHandler returns the hash of a handler with these lines. Each call has another folder for the configuration.
func hashOfHandler(t *testing.T, lines string) string {
	t.Helper()
	c, said := loadFiles(t, "config.toml", minimal+"[handlers.a]\n"+lines)
	if c == nil {
		t.Fatal(said)
	}
	h, err := c.Handler("a", nil)
	if err != nil {
		t.Fatal(err)
	}
	return c.Sections(map[string]config.Handler{"a": h})["handlers.a"]
}

// Otherwise old and new hosts would report different settings during an upgrade. A new key belongs into laterKeys.
func TestHashOfReleasedHosts(t *testing.T) {
	const released = "82a1ae9d"
	if got := hashOfHandler(t, ""); got != released {
		t.Errorf("a handler without settings has the hash %s, want %s as on released hosts", got, released)
	}
	const withLimit = "ca46e688"
	if got := hashOfHandler(t, "limits = [{ running = 5 }]"); got != withLimit {
		t.Errorf("a handler with a limit has the hash %s, want %s as on released hosts", got, withLimit)
	}
}

// The handlers of customers have limits with pools.
func TestHashOfLimitsAsOnReleasedHosts(t *testing.T) {
	limits := []limit.Limit{{Running: 2, Key: "header:Shop"}, {Starts: 3, Per: time.Minute}, {CPU: time.Second, Per: time.Hour}}
	plan := config.Plan{Handler: config.Handler{Plan: "basic"}}
	plan.Customer.Limits = limits
	h := config.Handler{Limits: append(limits, inner.LimitsOfCustomer(plan, "acme")...)}
	const released = "b212415c"
	if got := config.Defaults().Sections(map[string]config.Handler{"a": h})["handlers.a"]; got != released {
		t.Errorf("the handler has the hash %s, want %s as on released hosts", got, released)
	}
}

func TestHashOfALinkedFolder(t *testing.T) {
	target := t.TempDir()
	link := filepath.Join(t.TempDir(), "current")
	if err := os.Symlink(target, link); err != nil {
		t.Fatal(err)
	}
	const grant = "folders = { read = ['/in=%s'] }"
	want := hashOfHandler(t, fmt.Sprintf(grant, target))
	if got := hashOfHandler(t, fmt.Sprintf(grant, link)); got != want {
		t.Errorf("the hash with a link is %s, want %s as with the link's target", got, want)
	}
}
