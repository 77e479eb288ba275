package hint_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/guesthand/guesthand/host/internal/base/hint"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

var texts = []string{"orders", "", "order 7", "a b;echo hi", "$(echo hi)", "`echo hi`", "a>b", "it's", `"x"`, `a\`, "*", "~", "#x", "{a,b}",
	"!!", "=x", "$HOME", "a&b|c", "größe", "a\nb", "a\u202eb'7", "\x1b[2J", "a\u00a0b", "\xff", "--all", "-"}

func TestLines(t *testing.T) {
	for want, line := range map[string]hint.Line{
		"g drop q m-1":               hint.Command("g drop", "q", "m-1"),
		"g drop q 'order 7'":         hint.Command("g drop", "q", "order 7"),
		"g drop -- q --all":          hint.Command("g drop", "q", "--all"),
		"g drop q --cause c --n 1":   hint.Command("g drop", "q").With("--cause", "c").With("--n", "1"),
		"g drop --cause c -- '-a b'": hint.Command("g drop", "-a b").With("--cause", "c"),
		"g runs --id=--all":          hint.Command("g runs").With("--id", "--all"),
		"g runs --id ''":             hint.Command("g runs").With("--id", ""),
		`g runs --id $'a\012b\047'`:  hint.Command("g runs").With("--id", "a\nb'"),
	} {
		if got := line.String(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// output runs a program that the machine may lack.
func output(t *testing.T, program string, args ...string) string {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		t.Skip(err)
	}
	c := exec.CommandContext(t.Context(), program, args...)
	c.Dir = t.TempDir()
	out, err := c.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return string(out)
}

func TestShellReadsEachTextBack(t *testing.T) {
	line := hint.Command(`printf '%s\0'`, texts...).String()
	got := strings.Split(output(t, "bash", "-c", line), "\x00")
	if want := slices.Concat([]string{"--"}, texts, []string{""}); !slices.Equal(got, want) {
		t.Errorf("%s\n got %q\nwant %q", line, got, want)
	}
}

func TestPageWritesTheSameLines(t *testing.T) {
	script, err := os.ReadFile("../../../admin/page/base.js")
	if err != nil {
		t.Fatal(err)
	}
	valid := slices.DeleteFunc(slices.Clone(texts), func(s string) bool { return !utf8.ValidString(s) })
	list, err := json.Marshal(valid)
	if err != nil {
		t.Fatal(err)
	}
	want := ""
	for _, text := range valid {
		want += hint.Command("g --here", "q", text).String() + "\n"
	}
	function := regexp.MustCompile(`(?s)\nfunction command\(.*?\n}\n`).Find(script)
	if got := output(t, "node", "-e", string(function)+"for (const t of "+string(list)+") console.log(command('g --here', 'q', t))"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
