package cfdriver

import (
	"slices"
	"testing"
)

func TestOptionsValidate(t *testing.T) {
	const id = "023e105f4ecef8ad9ca31a8372d0c353"
	for o, valid := range map[Options]bool{
		{Account: id, Token: "t"}:                            true,
		{Account: "me", Token: "t"}:                          false,
		{Account: id}:                                        false,
		{Account: id, Token: "t", URL: "ftp://a.example"}:    false,
		{Account: id, Token: "t", CallTimeout: -1}:           false,
		{Account: id, Token: "t", FirstPoll: 2, LastPoll: 1}: false,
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
