package firstuse_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/firstuse"
)

func TestJudge(t *testing.T) {
	const ms = time.Millisecond
	late := firstuse.Site{Cause: "importing pdf", Place: "job.py:5", IsImport: true}
	for _, tt := range []struct {
		spent, run time.Duration
		site       firstuse.Site
		file, want string
	}{
		{2 * ms, 2 * ms, late, "job.wasm", ""},
		{24 * ms, 100 * ms, late, "job.wasm", ""},
		{31 * ms, 50 * ms, late, "my job.wasm", "62 % of each run (31 ms) is first use, above all importing pdf at job.py:5. " +
			"Import it at the top level, or make a warm image: guesthand test 'my job.wasm' --warm"},
		{3 * ms, 12 * ms, firstuse.Site{Cause: "work in zod"}, "",
			"25 % of each run (3 ms) is first use, above all work in zod. Do that at the top level"},
	} {
		got := ""
		if f := firstuse.Judge(tt.spent, tt.run, tt.site, tt.file); f != nil {
			got = f.String()
		}
		if got != tt.want {
			t.Errorf("%s of %s: got %q, want %q", tt.spent, tt.run, got, tt.want)
		}
	}
}
