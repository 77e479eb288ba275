package redisdriver

import (
	"slices"
	"testing"
)

func TestDefaultURL(t *testing.T) {
	if got := (Options{}).withDefaults().URL; got != "redis://127.0.0.1:6379/0" {
		t.Errorf("%q", got)
	}
}

func TestKeysOfNames(t *testing.T) {
	if keys := []string{NamePrefix, "list", "separator", "visibility_timeout"}; !slices.Equal(keys, Kind.Names) {
		t.Errorf("%q, want %q", keys, Kind.Names)
	}
}
