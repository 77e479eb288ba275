package command

import (
	"os"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/cli"
)

func TestVersionOf(t *testing.T) {
	vcs := func(modified string) []debug.BuildSetting {
		return []debug.BuildSetting{{Key: "vcs.revision", Value: "0123456789abcdef0123"}, {Key: "vcs.modified", Value: modified}}
	}
	for _, tc := range []struct {
		info debug.BuildInfo
		want string
	}{
		{debug.BuildInfo{}, cli.Release},
		{debug.BuildInfo{Main: debug.Module{Version: "v1.2.3"}, Settings: vcs("true")}, "v1.2.3"},
		{debug.BuildInfo{Main: debug.Module{Version: "(devel)"}}, cli.Release},
		{debug.BuildInfo{Main: debug.Module{Version: "(devel)"}, Settings: vcs("false")}, cli.Release + "+01234567"},
		{debug.BuildInfo{Settings: vcs("true")}, cli.Release + "+01234567.dirty"},
		{debug.BuildInfo{Main: debug.Module{Path: ownModule, Version: "v0.0.0-20270101000000-0123456789ab"}}, cli.Release},
	} {
		if got := versionOf(&tc.info); got != tc.want {
			t.Errorf("%+v: %s, want %s", tc.info, got, tc.want)
		}
	}
}

// The changelog begins with this release. Each section has a number, at most ten items on what is new, and then
// what can break and what to do.
func TestChangelogHasNumbers(t *testing.T) {
	text, err := os.ReadFile("../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	sections := strings.Split(string(text), "\n## ")[1:]
	if !strings.HasPrefix(sections[0], cli.Release+" ") {
		t.Errorf("the first section is not %s", cli.Release)
	}
	begin := regexp.MustCompile(`^\d+\.\d+\.\d+ \((not released yet|[0-9a-f]{7,8}, \d{4}-\d\d-\d\d)\)\n\n### What is new\n`)
	for i, section := range sections {
		news, _, _ := strings.Cut(section, "### What can break")
		if !begin.MatchString(section) || strings.Count(news, "\n- ") > 10 {
			t.Errorf("a section begins with %.200q", section)
		}
		want := []string{"### What is new", "### What can break", "### What to do"}
		if i == len(sections)-1 { // the first release has nothing to break
			want = want[:1]
		}
		if got := regexp.MustCompile(`(?m)^### .*`).FindAllString(section, -1); !slices.Equal(got, want) {
			t.Errorf("the headings of %.5s are %q, want %q", section, got, want)
		}
	}
}
