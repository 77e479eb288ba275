package scratch

import (
	"database/sql"
	"os"
	"path/filepath"
	"strings"
	"testing"

	_ "modernc.org/sqlite"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// withOnly makes all folders missing, except for the named one, which it returns.
func withOnly(t *testing.T, usable string) string {
	root := t.TempDir()
	folder := func(name string) string {
		if name != usable {
			return filepath.Join(os.DevNull, name) // not even root can make it
		}
		return root
	}
	t.Setenv("TMPDIR", folder("system"))
	t.Setenv("GUESTHAND_CACHE", folder("cache"))
	UseData(func() string { return folder("data") })
	before := lastResorts
	lastResorts = []string{folder("other"), folder("last")}
	t.Cleanup(func() { lastResorts = before })
	return root
}

func TestEachFolderServes(t *testing.T) {
	for _, name := range []string{"system", "data", "cache", "last"} {
		t.Run(name, func(t *testing.T) {
			root := withOnly(t, name)
			dir, err := MakeDir("a-")
			if err != nil || !strings.HasPrefix(dir, root) {
				t.Fatalf("MakeDir() = %q, %v; want a folder in %s", dir, err, root)
			}
			f, err := NewFile("b-")
			if err != nil {
				t.Fatal(err)
			}
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
			if left, err := os.ReadDir(filepath.Dir(dir)); err != nil || len(left) != 1 {
				t.Errorf("after Close the folder has %v (error %v), want only what MakeDir has made", left, err)
			}
		})
	}
}

func TestWithoutAnyFolder(t *testing.T) {
	withOnly(t, "")
	if _, err := NewFile("a-"); err == nil || !strings.Contains(err.Error(), "set TMPDIR") {
		t.Errorf("NewFile() = %v, want the advice to set TMPDIR", err)
	}
}

func TestSQLiteFindsAPlace(t *testing.T) {
	for name, pragma := range map[string]string{"data": "temp_store_directory", "none": "temp_store"} {
		t.Run(name, func(t *testing.T) {
			want := withOnly(t, name)
			if name == "none" {
				want = "2" // in memory
			}
			db, err := sql.Open("sqlite", "file::memory:?_txlock=immediate"+ForSQLite())
			if err != nil {
				t.Fatal(err)
			}
			defer db.Close()
			var got string
			if err := db.QueryRow("PRAGMA " + pragma).Scan(&got); err != nil || got != want {
				t.Errorf("%s = %q (error %v), want %q", pragma, got, err, want)
			}
		})
	}
}
