package python

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/build/buildtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// The manual's table is the list of differences. If a change is intended, the flag -update writes the table.
func TestNamesDifferFromLinuxAsTheManualSays(t *testing.T) {
	buildtest.SkipIfShort(t)
	const page = "../../../../docs/reference/python.md"
	const head = "| module | refused | missing |\n| --- | --- | --- |\n"
	linux, err := os.ReadFile("testdata/linux-names.txt")
	if err != nil {
		t.Fatal(err)
	}
	w := newWorkshop(t)
	w.Handler.Memory = 256 << 20
	w.Handler.Timeout = 5 * time.Minute
	r := w.Start("testdata/names.py", "").Run(&engine.Call{Input: message(string(linux))})
	var found map[string]struct{ Refused, Missing []string }
	if err := json.Unmarshal(r.Output, &found); err != nil {
		t.Fatalf("the comparison ended with %s %s: %v", r.End.Word(), r.End.Text, err)
	}
	var rows []string
	for _, module := range slices.Sorted(maps.Keys(found)) {
		rows = append(rows, fmt.Sprintf("| `%s` | %s | %s |\n", module, cell(found[module].Refused), cell(found[module].Missing)))
	}

	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	before, table, _ := strings.Cut(string(text), head)
	if flag.Lookup("update").Value.String() == "true" {
		table = strings.Join(rows, "")
		if err := os.WriteFile(page, []byte(before+head+table), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, row := range rows {
		if !strings.Contains(table, row) {
			t.Errorf("a handler differs from Linux in a way that %s does not list:\n%s", page, row)
		}
	}
	for row := range strings.Lines(table) {
		if !slices.Contains(rows, row) {
			t.Errorf("%s has a row that is not true:\n%s", page, row)
		}
	}
}

func cell(names []string) string {
	if len(names) == 0 || names[0] == "all" {
		return strings.Join(names, "")
	}
	return "`" + strings.Join(names, "`, `") + "`"
}
