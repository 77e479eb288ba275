package plugindir

import "testing"

// A shared check has no room for these facts, so another host would never learn them.
func TestCheckIsNotSharedIfOtherHostsWouldMissAFact(t *testing.T) {
	for name, tt := range map[string]struct {
		facts  facts
		shared bool
	}{
		"an ordinary module": {shared: true},
		"a declaration":      {facts: facts{Declared: map[string]string{"timeout": "1m"}}},
		"a warning":          {facts: facts{Warning: "rebuild it"}},
		"no memory image":    {facts: facts{NoImage: "each message starts the module"}},
	} {
		p := &Plugin{version: &version{facts: tt.facts}, source: &source{}}
		if check := p.sharedCheck(); (check != "") != tt.shared {
			t.Errorf("with %s, the check is %q, want it to be shared: %t", name, check, tt.shared)
		}
	}
}
