//go:build unix

package perms

import (
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"github.com/guesthand/guesthand/host/internal/base/hint"
)

// root can write to every file anyway, so files of root are safe.
const root = 0

// PrivateDir creates a directory that only this user can enter, with mode 0700, or gives that mode
// to an existing one. It reports whether other users could write to the directory until now.
//
// If the directory belongs to another user, the error is a *ForeignError. A directory of root is
// accepted, since a volume may be mounted there, unless strangers can write to it.
func PrivateDir(dir string) (wasWritable bool, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return false, err
	}
	info, err := os.Stat(dir)
	if err != nil {
		return false, err
	}
	me, mode := os.Geteuid(), info.Mode().Perm()
	uid, _ := owners(info)
	strangers := strangers(info)
	switch {
	case uid == me && mode&0o077 == 0, uid == root && uid != me && strangers == "":
		return false, nil
	case !keepsOwners(dir):
		return false, nil // the mount's options decide about owner and mode
	case uid == me:
		return mode&0o022 != 0, os.Chmod(dir, 0o700)
	case uid == root:
		return false, &ForeignError{dir, "can be written to by " + strangers, hint.Command("chmod go-w", dir).String()}
	}
	return false, &ForeignError{dir, fmt.Sprintf("belongs to %s, not to %s", userName(uid), userName(me)),
		fmt.Sprintf("%s, if you trust what is in it", hint.Command("chown -R", strconv.Itoa(me), dir))}
}

// OthersRead reports whether users other than a file's owner and group can read it.
func OthersRead(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().Perm()&0o004 != 0
}

// keepsOwners reports whether new files in dir get the owner and mode that they are created with.
// On some network shares all files show the same.
func keepsOwners(dir string) bool {
	f, err := os.CreateTemp(dir, ".owner-*") // mode 0600
	if err != nil {
		return true
	}
	defer os.Remove(f.Name())
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return true
	}
	uid, _ := owners(info)
	return uid == os.Geteuid() && info.Mode().Perm() == 0o600
}

// Replaceable finds a directory above path in which another user can rename entries, and so replace
// path. It returns that directory and the user, or "" if there is none. Groups of this process are
// trusted, because volumes are often shared that way.
func Replaceable(path string) (dir, who string) {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return "", ""
	}
	for dir := filepath.Dir(path); ; dir = filepath.Dir(dir) {
		info, err := os.Stat(dir)
		if err != nil {
			return "", ""
		}
		uid, _ := owners(info)
		if uid != root && uid != os.Geteuid() {
			return dir, userName(uid)
		}
		// With the sticky bit set, only the owner of a file can rename it.
		if who := strangers(info); who != "" && info.Mode()&fs.ModeSticky == 0 {
			return dir, who
		}
		if dir == filepath.Dir(dir) {
			return "", ""
		}
	}
}

// strangers names who else may write to a file, apart from its owner and the groups of this
// process; "" if there are none.
func strangers(info fs.FileInfo) string {
	_, gid := owners(info)
	mode := info.Mode().Perm()
	switch {
	case mode&0o002 != 0:
		return "every user"
	case mode&0o020 != 0 && !inGroup(gid):
		return groupName(gid)
	}
	return ""
}

func inGroup(gid int) bool {
	groups, err := os.Getgroups()
	return gid == os.Getegid() || err == nil && slices.Contains(groups, gid)
}

// OtherWriters names who may write to path but not to the file than, or returns "".
func OtherWriters(path, than string) (string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	reference, err := os.Stat(than)
	if err != nil {
		return "", err
	}
	uid, gid := owners(info)
	owner, group := owners(reference)
	mode, known := info.Mode().Perm(), reference.Mode().Perm()
	switch {
	case known&0o002 != 0:
		return "", nil
	case mode&0o002 != 0:
		return "every user", nil
	case mode&0o020 != 0 && (known&0o020 == 0 || gid != group):
		return groupName(gid), nil
	case uid != owner && uid != root:
		return userName(uid), nil
	}
	return "", nil
}

// CheckSocket returns an error for a socket that another user may have created in a shared
// directory. The socket must belong to this user, to the directory's owner or to root.
func CheckSocket(path string) error {
	socket, err := os.Stat(path)
	if err != nil {
		return err
	}
	dir, err := os.Stat(filepath.Dir(path))
	if err != nil {
		return err
	}
	uid, _ := owners(socket)
	owner, _ := owners(dir)
	if uid == os.Geteuid() || uid == owner || uid == root {
		return nil
	}
	return fmt.Errorf("socket %s belongs to %s, who owns neither the directory nor this process: %w",
		path, userName(uid), fs.ErrPermission)
}

func owners(info fs.FileInfo) (uid, gid int) {
	s := info.Sys().(*syscall.Stat_t)
	return int(s.Uid), int(s.Gid)
}

func userName(uid int) string {
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		return "user " + u.Username
	}
	return fmt.Sprintf("user %d", uid)
}

func groupName(gid int) string {
	if g, err := user.LookupGroupId(strconv.Itoa(gid)); err == nil {
		return "group " + g.Name
	}
	return fmt.Sprintf("group %d", gid)
}
