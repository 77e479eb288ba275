//go:build unix

package perms_test

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/perms"
)

// stranger is the id of a user that no test runs as.
const stranger = 12345

// makeDir creates a directory with exactly this mode and owner. -1 means the test's own user.
func makeDir(t *testing.T, path string, mode fs.FileMode, uid, gid int) string {
	t.Helper()
	if uid >= 0 && os.Geteuid() != 0 {
		t.Skip("only root can make a directory of another user")
	}
	err := errors.Join(os.MkdirAll(path, 0o700), os.Chown(path, uid, gid), os.Chmod(path, mode))
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func TestPrivateDir(t *testing.T) {
	for name, tt := range map[string]struct {
		mode        fs.FileMode
		uid, gid    int
		wasWritable bool
		foreign     string // part of the error
	}{
		"ours":                    {0o700, -1, -1, false, ""},
		"readable by others":      {0o755, -1, -1, false, ""},
		"writable by its group":   {0o770 | fs.ModeSetgid, -1, -1, true, ""},
		"writable by everybody":   {0o777, -1, -1, true, ""},
		"sticky":                  {0o777 | fs.ModeSticky, -1, -1, true, ""},
		"another user's":          {0o700, stranger, stranger, false, "belongs to user 12345, not to "},
		"another user's and open": {0o777, stranger, stranger, false, "chown -R "},
	} {
		t.Run(name, func(t *testing.T) {
			dir := makeDir(t, filepath.Join(t.TempDir(), "store"), tt.mode, tt.uid, tt.gid)
			link := filepath.Join(t.TempDir(), "link")
			if err := os.Symlink(dir, link); err != nil {
				t.Fatal(err)
			}
			wasWritable, err := perms.PrivateDir(link)
			var foreign *perms.ForeignError
			if tt.foreign != "" {
				if !errors.As(err, &foreign) || !strings.Contains(err.Error(), tt.foreign) {
					t.Errorf("got %v, want a ForeignError with %q", err, tt.foreign)
				}
				return
			}
			info, statErr := os.Stat(dir)
			if err != nil || statErr != nil || wasWritable != tt.wasWritable || info.Mode().Perm() != 0o700 {
				t.Errorf("was writable: %t, %v, now %v, %v", wasWritable, err, info.Mode(), statErr)
			}
		})
	}
	dir := filepath.Join(t.TempDir(), "a", "b")
	if _, err := perms.PrivateDir(dir); err != nil {
		t.Error(err)
	}
	if info, err := os.Stat(filepath.Dir(dir)); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("made with %v, %v", info, err)
	}
}

func TestReplaceable(t *testing.T) {
	for name, tt := range map[string]struct {
		mode     fs.FileMode
		uid, gid int
		who      string
	}{
		"ours":                       {0o755, -1, -1, ""},
		"a volume for our group":     {0o775 | fs.ModeSetgid, -1, os.Getegid(), ""},
		"a volume for another group": {0o775, -1, stranger, "group 12345"},
		"open":                       {0o777, -1, -1, "every user"},
		"as /tmp":                    {0o777 | fs.ModeSticky, -1, -1, ""},
		"another user's":             {0o755, stranger, -1, "user 12345"},
	} {
		t.Run(name, func(t *testing.T) {
			if tt.gid == stranger && os.Geteuid() != 0 {
				t.Skip("only root can give a directory to another group")
			}
			above := makeDir(t, filepath.Join(t.TempDir(), "volume"), tt.mode, tt.uid, tt.gid)
			data := makeDir(t, filepath.Join(above, "data"), 0o700, -1, -1)
			dir, who := perms.Replaceable(makeDir(t, filepath.Join(data, "cache"), 0o700, -1, -1))
			if who != tt.who || who != "" && dir != above {
				t.Errorf("got %q by %q, want %q by %q", dir, who, above, tt.who)
			}
		})
	}
}

func TestOtherWriters(t *testing.T) {
	for name, tt := range map[string]struct {
		config, plugins fs.FileMode
		uid, gid        int
		want            string
	}{
		"the same owner":                 {0o644, 0o755, -1, -1, ""},
		"a group that may edit both":     {0o664, 0o775, -1, -1, ""},
		"a group that may only drop":     {0o644, 0o775, -1, stranger, "group 12345"},
		"another group may edit":         {0o664, 0o775, -1, stranger, "group 12345"},
		"everybody":                      {0o644, 0o777, -1, stranger, "every user"},
		"everybody may edit both":        {0o666, 0o777, -1, stranger, ""},
		"another owner":                  {0o600, 0o755, stranger, -1, "user 12345"},
		"everybody, with the sticky bit": {0o644, 0o757 | fs.ModeSticky, -1, -1, "every user"},
	} {
		t.Run(name, func(t *testing.T) {
			if tt.gid == stranger && os.Geteuid() != 0 {
				t.Skip("only root can give a directory to another group")
			}
			dir := t.TempDir()
			config := filepath.Join(dir, "config.toml")
			if err := errors.Join(os.WriteFile(config, nil, 0o600), os.Chmod(config, tt.config)); err != nil {
				t.Fatal(err)
			}
			got, err := perms.OtherWriters(makeDir(t, filepath.Join(dir, "plugins"), tt.plugins, tt.uid, tt.gid), config)
			if err != nil || got != tt.want {
				t.Errorf("got %q, %v, want %q", got, err, tt.want)
			}
		})
	}
}

func TestCheckSocket(t *testing.T) {
	dir := makeDir(t, filepath.Join(t.TempDir(), "data"), 0o777, -1, -1)
	path := filepath.Join(dir, "s")
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if err := perms.CheckSocket(path); err != nil {
		t.Error(err)
	}
	if os.Geteuid() != 0 {
		t.Skip("only root can make a socket of another user")
	}
	if err := os.Chown(path, stranger, stranger); err != nil {
		t.Fatal(err)
	}
	err = perms.CheckSocket(path)
	if !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), "belongs to user 12345") {
		t.Errorf("got %v, want that it is refused", err)
	}
	if err := os.Chown(dir, stranger, stranger); err != nil {
		t.Fatal(err)
	}
	if err := perms.CheckSocket(path); err != nil {
		t.Errorf("a host of another user, asked by root: %v", err)
	}
}
