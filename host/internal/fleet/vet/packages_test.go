package vet_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/vet"
	"github.com/guesthand/guesthand/host/internal/sandbox/declared"
)

func TestRehearsalLosesDataOnlyInWritableFolders(t *testing.T) {
	for _, tc := range []struct {
		kind               declared.Kind
		folders            drivers.Settings
		advises, losesData bool
	}{
		{declared.Job, drivers.Settings{"write": []string{"/a=/b"}}, false, false},
		{declared.Rehearses, nil, true, false},
		{declared.Rehearses, drivers.Settings{"read": []string{"/a=/b"}}, true, false},
		{declared.Rehearses, drivers.Settings{"write": []string{"/a=/b"}}, true, true},
	} {
		h := &config.Handler{Grants: map[string]drivers.Settings{"folders": tc.folders}}
		if text, losesData := vet.Rehearsal(h, declared.Program{{Kind: tc.kind}}); (text != "") != tc.advises || losesData != tc.losesData {
			t.Errorf("Rehearsal() = %q, %t for %s with the folders %v; want advice: %t, and %t", text, losesData, tc.kind, tc.folders,
				tc.advises, tc.losesData)
		}
	}
}
