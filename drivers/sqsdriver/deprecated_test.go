package sqsdriver

import (
	"slices"
	"testing"
	"time"
)

func TestOptionsValidate(t *testing.T) {
	for o, valid := range map[Options]bool{
		{}: true, {Wait: 20 * time.Second}: true, {Wait: 21 * time.Second}: false, {Wait: 1}: false, {MaxDelay: -1}: false,
	} {
		if err := o.Validate(); (err == nil) != valid {
			t.Errorf("%+v: %v", o, err)
		}
	}
}

func TestKeysOfNames(t *testing.T) {
	if keys := []string{NameQueue, NameDeadQueue}; !slices.Equal(keys, Kind.Names) {
		t.Errorf("%q, want %q", keys, Kind.Names)
	}
}
