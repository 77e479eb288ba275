//go:build ignore

package os

// fillFileStatFromSys takes the permissions from the patched package syscall, where the original invents them.
func fillFileStatFromSys(fs *fileStat, name string) {
	const sticky = 0o1000
	originalFillFileStatFromSys(fs, name)
	fs.mode = fs.mode&^ModePerm | FileMode(fs.sys.Mode)&ModePerm
	if fs.sys.Mode&sticky != 0 {
		fs.mode |= ModeSticky
	}
}
