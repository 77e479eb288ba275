package engine

import (
	"strings"
	"testing"
)

func TestOldRehearsalNeedsHTTP(t *testing.T) {
	for sections, want := range map[string]bool{
		"py.http.client py.shop py._rehearsal_calls py.json": true,
		"py.shop py._rehearsal_calls py.http.client":         false,
		"py.http.client py._rehearsal":                       false,
	} {
		var o oldRehearsal
		for section := range strings.FieldsSeq(sections) {
			o.see([]byte(section))
		}
		if o.hasBegun != want {
			t.Errorf("after the sections %s, hasBegun is %t, want %t", sections, o.hasBegun, want)
		}
	}
}
