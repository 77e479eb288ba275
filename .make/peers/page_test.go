package peers_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The ratio is the median of the ratios of each round, not the ratio of the medians.
func TestRatio(t *testing.T) {
	g := newGroup()
	for name, vs := range map[string][]float64{"a": {10, 40, 30, 10, 40}, "b": {20, 10, 30, 20, 10}} {
		i := 0
		g.add(name, func() float64 { i++; return vs[i-1] })
	}
	g.measure()
	if r, a := g.ratio("a", "b"), g.median("a"); r != 1 || a != 30 {
		t.Errorf("ratio %g, median %g", r, a)
	}
	var p page
	p.row(g, "a", "b", "us", false, "at most 2")
	if want := "| a | 30.0 us | b | 20.0 us | 1.00 | at most 2 |\n"; p.String() != want {
		t.Errorf("got %q", p.String())
	}
}

func TestNumber(t *testing.T) {
	for v, want := range map[float64]string{0.0123: "0.0123", 0.123: "0.12", 9.999: "10.00", 12.34: "12.3", 123.4: "123", 9999: "9999", 12_034.9: "12,034"} {
		if got := number(v); got != want {
			t.Errorf("%g is %s, want %s", v, got, want)
		}
	}
}

// replaceBetween keeps the text outside the marks, and refuses a file without marks.
func TestReplaceBetween(t *testing.T) {
	file := filepath.Join(t.TempDir(), "page.md")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("before\n" + beginMark + "\nold\n" + endMark + "\nafter\n")
	if err := replaceBetween(file, "new\n"); err != nil {
		t.Fatal(err)
	}
	if got, _ := os.ReadFile(file); string(got) != "before\n"+beginMark+"\nnew\n"+endMark+"\nafter\n" {
		t.Errorf("got %q", got)
	}
	write("before\n" + beginMark + "\nold\n")
	if err := replaceBetween(file, "new\n"); err == nil || !strings.Contains(err.Error(), endMark) {
		t.Errorf("one mark only: %v", err)
	}
}
