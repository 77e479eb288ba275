package engine_test

import (
	"cmp"
	"os"
	"slices"
	"strings"
	"testing"
)

// capabilities are the basics that docs/reference/languages.md compares. Each has the row of the conformance table that
// demonstrates it.
var capabilities = []struct{ name, row string }{
	{"outcomes", "retry-after"},
	{"wrapped errors", "wrapped mark"},
	{"typed decoding", "not decoded"},
	{"attributes", "attributes"},
	{"log", "log"},
	{"time left", "remaining"},
	{"state", "state"},
	{"HTTP", "http, not granted"},
	{"parallel HTTP", "http together"},
	{"values", "kv"},
	{"sends", "send"},
	{"crash text", "panic"},
}

var titles = map[string]string{"go": "Go", "c": "C", "rust": "Rust", "assemblyscript": "AssemblyScript", "zig": "Zig",
	"javascript": "JavaScript", "python": "Python", "wat": "WebAssembly text"}

// title returns the language and its variant.
func (g guest) title() string {
	name, _, _ := strings.Cut(strings.ReplaceAll(g.name, "/", "-"), "-")
	variant := strings.TrimPrefix(strings.TrimSuffix(strings.TrimSuffix(g.name, "-command"), "-extism"), name+"-")
	if variant != g.name && variant != name && variant != "" && !strings.Contains(g.name, "/") {
		return titles[name] + " (" + variant + ")"
	}
	return titles[name]
}

// TestHandlersMatrix compares the table in docs/reference/languages.md with the conformance table.
func TestHandlersMatrix(t *testing.T) {
	rows := map[string]bool{}
	for _, row := range conformance {
		rows[row.name] = true
	}
	for _, c := range capabilities {
		if !rows[c.row] {
			t.Errorf("%s: the conformance table has no row %q", c.name, c.row)
		}
	}
	// Dialects of one language share a line if they lack the same.
	type line struct{ language, lacks string }
	var lines []line
	dialects := map[line][]string{}
	for _, g := range guests {
		var lacks []string
		for _, c := range capabilities {
			if g.cannot[c.row] != "" {
				lacks = append(lacks, c.name)
			}
		}
		l := line{g.title(), cmp.Or(strings.Join(lacks, ", "), "nothing")}
		if dialects[l] == nil {
			lines = append(lines, l)
		}
		dialects[l] = append(dialects[l], string(g.dialect))
	}
	want := []string{"| language | dialects | lacks of the basics |"}
	for _, l := range lines {
		want = append(want, "| "+l.language+" | "+strings.Join(dialects[l], ", ")+" | "+l.lacks+" |")
	}
	compareTable(t, "../../../../docs/reference/languages.md", "Dialects", want)
}

// TestConformanceExceptions checks that the README of the conformance handler lists all rows that a language
// cannot express, or that end differently in it.
func TestConformanceExceptions(t *testing.T) {
	want := []string{"| language | dialect | rows | why |"}
	for _, g := range guests {
		why := map[string][]string{}
		var reasons []string
		for _, row := range conformance {
			reason := g.cannot[row.name]
			if own, ok := g.own[row.name]; ok && reason == "" {
				reason = "it ends in " + own.word + ": " + own.text + own.output
			}
			if reason != "" && why[reason] == nil {
				reasons = append(reasons, reason)
			}
			why[reason] = append(why[reason], row.name)
		}
		for _, reason := range reasons {
			want = append(want, "| "+g.title()+" | "+string(g.dialect)+" | "+strings.Join(why[reason], "; ")+" | "+reason+" |")
		}
	}
	compareTable(t, conformanceDir+"/README.md", "Exceptions", want)
}

// compareTable compares the first table in a section of a document with the given lines, which begin with the
// heading.
func compareTable(t *testing.T, file, section string, want []string) {
	t.Helper()
	doc, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(doc), "\n## "+section+"\n")
	_, table, _ = strings.Cut(table, "\n| ")
	table, _, _ = strings.Cut("| "+strings.TrimSuffix(table, "\n"), "\n\n")
	got := strings.Split(table, "\n")
	got = slices.Delete(got, min(1, len(got)), min(2, len(got))) // the line below the heading
	for i := range max(len(got), len(want)) {
		line := func(lines []string) string { return append(lines, make([]string, i+1)...)[i] }
		if line(got) != line(want) {
			t.Errorf("%s, row %d of the table\n%s\nand the code shows\n%s", file, i, line(got), line(want))
		}
	}
}
