package folders

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
)

func TestLinksAreFollowedAnew(t *testing.T) {
	for _, tc := range []struct{ link, target, want string }{
		{"current", "new", "<nil>"},
		{"current", "data", "the host's own files"},
		{"current", ".", "the host's own files"},
		{"current", "out/inner", "could write in the read-only"},
		{"current", "missing", "is not available"},
		{"current", "shared/next", "a handler may have moved it"},
		{"shared/current", "new", "a handler may have moved it"},
	} {
		top, err := filepath.EvalSymlinks(t.TempDir())
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		must(err)
		at := func(name string) string { return filepath.Join(top, name) }
		for _, name := range []string{"old", "new/marker", "data", "out/inner", "shared"} {
			must(os.MkdirAll(at(name), 0o700))
		}
		must(os.Symlink(at("new"), at("shared/next")))
		must(os.Symlink(at("old"), at(tc.link)))
		d := NewDisk(GrantOf(drivers.Settings{
			"read": []string{"/in=" + at("old")}, "write": []string{"/out=" + at("out")}, "links": []string{"/in=" + at(tc.link)},
			"own": []string{at("data")}, "writable": []string{at("out"), at("shared")},
		}), nil)
		marker, _ := d.Find("/in/marker")
		if _, err := d.Stat(marker, true); !os.IsNotExist(err) {
			t.Errorf("Stat() through the first link = %v, want a missing file", err)
		}

		must(os.Remove(at(tc.link)))
		must(os.Symlink(at(tc.target), at(tc.link)))
		must(d.Renew())
		if _, err := d.Stat(marker, true); !strings.Contains(fmt.Sprint(err), tc.want) {
			t.Errorf("Stat() after %s was pointed to %s = %v, want %s", tc.link, tc.target, err, tc.want)
		}
		must(d.Close())
	}
}

// A handler has moved a link into the folder's place, and has put a real folder back before the host looks for links.
func TestLinkThatIsGoneAgain(t *testing.T) {
	top, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	named := filepath.Join(top, "current")
	if err := os.Mkdir(named, 0o700); err != nil {
		t.Fatal(err)
	}
	g := Grant{writable: []string{top}}
	if !g.movable(named, t.TempDir()) {
		t.Error("movable() = false for a target to which the path no longer leads, want true")
	}
}
