package manual_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/config"
)

var update = flag.Bool("update", false, "write the table of defaults in docs/reference/limits.md")

// The table of defaults has what the schema tells editors. TestReferenceDefaults compares config.toml with the code.
func TestTableOfDefaults(t *testing.T) {
	const page = sitetest.Root + "docs/reference/limits.md"
	schema, err := config.Schema(cli.StandardKinds)
	var root schemaNode
	if err == nil {
		err = json.Unmarshal(schema, &root)
	}
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]*schemaNode{}
	root.settings("", all)
	want := "| setting | default |\n| --- | --- |\n"
	listed := map[string]bool{} // [limits] and plans repeat the settings of handlers
	for _, path := range slices.Sorted(maps.Keys(all)) {
		description := all[path].Description
		if _, value, ok := strings.Cut(description, " Default: "); ok && !listed[description] {
			listed[description] = true
			want += fmt.Sprintf("| `%s` | %s |\n", path, strings.TrimSuffix(value, "."))
		}
	}
	table := regexp.MustCompile(`\| setting \| default (\|.*\n)+`)
	text := readFile(t, page)
	if *update {
		text = table.ReplaceAllLiteralString(text, want)
		if err := os.WriteFile(page, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if table.FindString(text) != want {
		t.Errorf("%s lacks this table; the flag -update writes it:\n%s", page, want)
	}
}
