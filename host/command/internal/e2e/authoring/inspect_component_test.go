package authoring_test

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

func TestInspectFlattenedFiles(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	for _, test := range []struct {
		file, entry string
		mayNeed     []string
	}{
		{"testdata/components/flat.wasm", "wasi:cli/run", nil},
		{"internal/wasip2/testdata/command.wasm", "wasi:cli/run", []string{"sql", "tcp"}},
		{"internal/wasip2/testdata/web.wasm", "wasi:http/incoming-handler", []string{"http"}},
	} {
		wasm, err := os.ReadFile(sitetest.Root + "host/internal/sandbox/engine/" + test.file)
		if err != nil {
			t.Fatal(err)
		}
		s.Write("m.wasm", string(wasm))
		var got struct {
			Flattened string
			Needs     []string
			MayNeed   []string `json:"may_need"`
		}
		if err := json.Unmarshal([]byte(s.Must("inspect", "--json", "m.wasm")), &got); err != nil {
			t.Fatal(err)
		}
		if got.Flattened != test.entry || len(got.Needs) > 0 || !slices.Equal(got.MayNeed, test.mayNeed) {
			t.Errorf("%s: got %+v; want the entry %s, no needs, and may_need %q", test.file, got, test.entry, test.mayNeed)
		}
		text, notes, status := s.Do("inspect", "m.wasm")
		if status != 0 || notes != "" {
			t.Errorf("%s: status %d and the notes %q, want 0 and none", test.file, status, notes)
		}
		if !strings.Contains(text, test.entry+" takes the messages") || strings.Contains(text, "[method]") ||
			strings.Contains(text, "may need   "+strings.Join(test.mayNeed, ", ")) != (test.mayNeed != nil) {
			t.Errorf("%s: want the entry, interfaces without their functions, and what it may need; got\n%s", test.file, text)
		}
	}
}
