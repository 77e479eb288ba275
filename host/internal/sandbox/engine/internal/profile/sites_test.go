package profile

import (
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/firstuse"
)

// stackOf reads calls like "function file line", innermost first.
func stackOf(calls ...string) []Frame {
	var text strings.Builder
	for _, call := range calls {
		function, rest, _ := strings.Cut(call, " ")
		at := strings.LastIndex(rest, " ")
		text.WriteString(function + "\t" + rest[:at] + "\t1\t" + rest[at+1:] + "\n")
	}
	return parseStack(text.String())
}

func TestSites(t *testing.T) {
	const load, handle = "_find_and_load_unlocked <frozen importlib._bootstrap> 9", "handle job.py 5"
	for _, tt := range []struct {
		stack []Frame
		want  site
	}{
		{stackOf("_compile /re/__init__.py 3", "<module> /b.py 2", load, "<module> /a/x/__init__.py 1", load, "get /a/lazy.py 7", handle),
			site{firstuse.Site{Cause: "importing a.x", Place: "job.py:5", IsImport: true}, true}},
		{stackOf("fill tables.py 8", "<module> tables.py 2", load, handle),
			site{firstuse.Site{Cause: "importing tables", Place: "job.py:5", IsImport: true}, true}},
		{stackOf(load, handle), site{firstuse.Site{Cause: "importing a module", Place: "job.py:5", IsImport: true}, true}},
		{stackOf("node_modules/pdf/index.js node_modules/pdf/src/index.ts 2", "__require guesthand:adapter:mode.js 1"),
			site{firstuse.Site{Cause: "importing pdf/index.js", IsImport: true}, true}},
		{stackOf("_parse /re/_parser.py 3", "_compile /re/__init__.py 3", handle),
			site{firstuse.Site{Cause: "compiling regular expressions", Place: "job.py:5"}, true}},
		{stackOf("BaseModel.model_rebuild /pydantic/main.py 3", handle),
			site{firstuse.Site{Cause: "building pydantic's schemas", Place: "job.py:5"}, true}},
		{stackOf("<module> <string> 1", "_compile job.py 2", handle), site{firstuse.Site{Cause: "work in (generated code)", Place: "job.py:2"}, false}},
		{stackOf("Response.json /requests/models.py 2", handle), site{firstuse.Site{Cause: "work in requests", Place: "job.py:5"}, false}},
		{stackOf("ta\x1bble job.py 2", handle), site{firstuse.Site{Cause: "work in ta ble", Place: "job.py:2"}, false}},
		{nil, site{firstuse.Site{Cause: "work in the interpreter"}, false}},
	} {
		if got := siteOf(tt.stack); got != tt.want {
			t.Errorf("siteOf(%+v) = %+v, want %+v", tt.stack, got, tt.want)
		}
	}
}

func TestTally(t *testing.T) {
	const ms = time.Millisecond
	late := site{firstuse.Site{Cause: "late"}, true}
	table, usual := site{Site: firstuse.Site{Cause: "table"}}, site{Site: firstuse.Site{Cause: "usual"}}
	var cold Tally
	cold.Add(&Tally{yields: 60, computed: 30 * ms, sites: map[site]int{late: 10, usual: 50}})
	cold.Add(&Tally{yields: 40, computed: 20 * ms, sites: map[site]int{late: 10, table: 30}})
	later := &Tally{yields: 50, sites: map[site]int{usual: 50}}

	// The rest of the 200 ms was the host's work.
	if spent, largest := cold.Evident(200 * ms); spent != 10*ms || largest != late.Site {
		t.Errorf("Evident() = %s, %+v", spent, largest)
	}
	// Other processes had the processor for 10 ms.
	if spent, largest := cold.Beyond(later, 40*ms); spent != 20*ms || largest != table.Site {
		t.Errorf("Beyond() = %s, %+v", spent, largest)
	}
	if spent, _ := later.Beyond(&cold, 40*ms); spent != 0 {
		t.Errorf("Beyond() of a longer run = %s", spent)
	}
}
