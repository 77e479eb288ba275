//go:build ignore

package syscall

import "sync"

// This file gives files their permissions, which WASI lacks. abi/ABI.md describes the host's call "file".

const (
	guesthandOlderHost  = -5
	guesthandFirstErrno = -100
	guesthandRoot       = 3 // the descriptor of /
	guesthandReadable   = 0o044
)

// guesthandCreation blocks other goroutines, which could take the mode that the host has been told for the next file.
var guesthandCreation sync.Mutex

//go:wasmimport guesthand_v1 call_start
func guesthandCall(name, target, body string, ms int64) int32

//go:wasmimport guesthand_v1 attribute_read
func guesthandAttribute(name, dst string) int32

// guesthandControl makes a request about a path that begins at the descriptor, or without a path about the descriptor.
func guesthandControl(operation string, number uint32, fd int, path string) int32 {
	request := []byte(operation + " ")
	for unit := uint32(1000); unit > 0; unit /= 10 {
		request = append(request, '0'+byte(number&0o7777/unit%10))
	}
	return guesthandCall("file", path, string(request), int64(fd))
}

func guesthandAbsolute(path string) string {
	if path == "" || path[0] == '/' {
		return path
	}
	return joinPath(cwd, path)
}

// guesthandCheckOlderHost keeps a host that ignores modes from making a private file public in a granted folder.
func guesthandCheckOlderHost(path string, mode uint32) error {
	inTmp := len(path) > len("/tmp/") && path[:len("/tmp/")] == "/tmp/"
	if inTmp || mode&guesthandReadable == guesthandReadable || guesthandAttribute("folders", "") < 0 {
		return nil
	}
	guesthandCall("run_refused", "limit", "this host cannot make a private file in a granted folder; upgrade the host", 0)
	return ENOTSUP
}

// GuesthandCreate gives a mode to the file or folder that create makes, from its first moment on.
func GuesthandCreate(path string, mode uint32, create func() error) error {
	if path == "" {
		return create()
	}
	guesthandCreation.Lock()
	defer guesthandCreation.Unlock()
	if guesthandControl("create", mode, 0, "") == guesthandOlderHost {
		if err := guesthandCheckOlderHost(path, mode); err != nil {
			return err
		}
	}
	return create()
}

// GuesthandChmod sets the permissions of a path that begins at the descriptor, or without a path those of the descriptor.
func GuesthandChmod(fd int, path string, mode uint32) error {
	switch result := guesthandControl("chmod", mode, fd, path); {
	case result == guesthandOlderHost:
		return guesthandCheckOlderHost(path, mode)
	case result < 0:
		return Errno(guesthandFirstErrno - result)
	}
	return nil
}

// GuesthandAddMode adds the permissions to the result of a successful stat. A stream has none, and gets Go's default.
func GuesthandAddMode(fd int, path string, follow bool, st *Stat_t, err error) error {
	if err != nil {
		return err
	}
	var followLinks uint32
	if follow {
		followLinks = 1
	}
	setDefaultMode(st)
	if bits := guesthandControl("mode", followLinks, fd, path); bits >= 0 {
		st.Mode = int(bits)
	}
	return nil
}

func Open(path string, openmode int, perm uint32) (fd int, err error) {
	err = GuesthandCreate(guesthandAbsolute(path), guesthandModeFor(openmode, perm), func() (err error) {
		fd, err = originalOpen(path, openmode, perm)
		return err
	})
	return fd, err
}

func Openat(dirFd int, path string, openmode int, perm uint32) (fd int, err error) {
	err = GuesthandCreate(path, guesthandModeFor(openmode, perm), func() (err error) {
		fd, err = originalOpenat(dirFd, path, openmode, perm)
		return err
	})
	return fd, err
}

// guesthandModeFor returns a mode that no host refuses if the call creates no file.
func guesthandModeFor(openmode int, perm uint32) uint32 {
	if openmode&O_CREATE == 0 {
		return guesthandReadable
	}
	return perm
}

func Mkdir(path string, perm uint32) error {
	return GuesthandCreate(guesthandAbsolute(path), perm, func() error { return originalMkdir(path, perm) })
}

func Chmod(path string, mode uint32) error {
	if err := originalChmod(path, mode); err != nil { // it only checks that the file exists
		return err
	}
	return GuesthandChmod(guesthandRoot, guesthandAbsolute(path), mode)
}

func Fchmod(fd int, mode uint32) error { return GuesthandChmod(fd, "", mode) }

func Stat(path string, st *Stat_t) error {
	return GuesthandAddMode(guesthandRoot, guesthandAbsolute(path), true, st, originalStat(path, st))
}

func Lstat(path string, st *Stat_t) error {
	return GuesthandAddMode(guesthandRoot, guesthandAbsolute(path), false, st, originalLstat(path, st))
}

func Fstat(fd int, st *Stat_t) error {
	if fd <= guesthandRoot { // package os asks for the streams at each start, which needs no files otherwise
		return originalFstat(fd, st)
	}
	return GuesthandAddMode(fd, "", false, st, originalFstat(fd, st))
}

func Umask(mask int) int {
	old := guesthandControl("umask", uint32(mask), 0, "")
	if old == guesthandOlderHost {
		guesthandCheckOlderHost("", ^uint32(mask)) // Umask cannot fail, so only the host learns of the refusal
		return originalUmask(mask)
	}
	return int(old)
}
