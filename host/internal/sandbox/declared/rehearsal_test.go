package declared

import (
	"strings"
	"testing"
)

func TestRehearsalNeedsHTTP(t *testing.T) {
	for sections, want := range map[string]bool{
		"py.http.client py.shop py._rehearsal_calls py.json": true,
		"py.shop py._rehearsal_calls py.http.client":         false,
		"py.http.client py._rehearsal":                       false,
	} {
		var o Rehearsal
		for section := range strings.FieldsSeq(sections) {
			o.See([]byte(section))
		}
		if o.HasBegun != want {
			t.Errorf("after the sections %s, HasBegun is %t, want %t", sections, o.HasBegun, want)
		}
	}
}
