package python

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/build/adapted"
)

func TestRequirementAllows(t *testing.T) {
	for versions, want := range map[string]bool{
		"": true, "==2.10": true, "==2.1": false, "==2.*": true, "!=2.10.*": false, ">=2.9, <3": true, "<2.10": false,
		"<=2.10": true, ">2.10.0": false, "~=2.4": true, "~=2.4.0": false, "===2.10.0": true, "<3.0.0dev,>=1": true,
	} {
		if got := (requirement{versions: versions}).allows("2.10.0"); got != want {
			t.Errorf("%q allows 2.10.0: %t, want %t", versions, got, want)
		}
	}
}

// described takes a name, a version and requirements, with | between them.
func described(text string) *distribution {
	d := &distribution{}
	d.readMetadata("Name: " + strings.ReplaceAll(strings.Replace(text, "|", "\nVersion: ", 1), "|", "\nRequires-Dist: "))
	return d
}

func TestNearest(t *testing.T) {
	wheels := []*wheel{
		{main: described("a_core|2.4.5"), companion: described("a|1.4|a-core==2.4.5")},
		{main: described("a_core|2.10.1"), companion: described("a|1.9|a-core==2.10.1|types>=4|mail; extra == 'mail'")},
	}
	for _, tc := range []struct {
		installed []string
		want      string
	}{
		{[]string{"a.core|2.4.9"}, "2.4.5 <nil>"},
		{[]string{"a-core|2.1", "a|1.1|a-core==2.1"}, "2.4.5 <nil>"},
		{[]string{"a-core|2.5", "a|1.5", "types|4.1"}, "2.10.1 <nil>"},
		{[]string{"a-core|2.5", "a|1.5", "types|3"}, "2.10.1 that needs types>=4"},
		{[]string{"a-core|2.5", "a|1.5"}, "2.10.1 that needs types>=4"},
		{[]string{"a-core|2.11"}, "2.10.1 that is older"},
		{[]string{"a-core|2.1", "b|1|A_Core!=2.4.5"}, "2.10.1 <nil>"},
		{[]string{"a-core|2.1", "a|1.1", "b|1|a[mail] (<1.2)"}, "2.4.5 b 1 needs a<1.2"},
		{[]string{"a-core-binary|2.1", "b|1|a-core-binary<2.2"}, "2.4.5 b 1 needs a-core-binary<2.2"},
		{[]string{"a-core|2.1", "b|1|a-core<2.2; extra == 'test'|a-core<2; python_version < '3'"}, "2.4.5 <nil>"},
	} {
		var installed []*distribution
		for _, text := range tc.installed {
			installed = append(installed, described(text))
		}
		w, err := nearest(wheels, installed[0], installed)
		if got := fmt.Sprint(w.main.version, " ", err); got != tc.want {
			t.Errorf("nearest() with %q installed = %s, want %s", tc.installed, got, tc.want)
		}
	}
}

// The manual names the versions that were built.
func TestLibrariesAreDeclared(t *testing.T) {
	declared, err := adapted.Read(guest.Files, "python")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range declared.Changes {
		if c.Kind != adapted.Library {
			continue
		}
		wheels, err := wheelsOf(c)
		if err != nil || !slices.EqualFunc(wheels, c.Package.Tried, func(w *wheel, v adapted.Versions) bool {
			return w.main.version == v.String() && (w.companion != nil) == (c.Companion != "")
		}) {
			t.Errorf("%s declares %v, which are not its %d builds (%v)", c.Package.Folder, c.Package.Tried, len(wheels), err)
		}
	}
}
