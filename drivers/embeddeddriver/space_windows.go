package embeddeddriver

import "golang.org/x/sys/windows"

// diskSpace returns how many bytes this user can still write to the disk of a directory, and the size of that disk.
func diskSpace(dir string) (free, total int64, err error) {
	path, err := windows.UTF16PtrFromString(dir)
	if err != nil {
		return 0, 0, err
	}
	var available, size uint64
	err = windows.GetDiskFreeSpaceEx(path, &available, &size, nil)
	return int64(min(available, endless)), int64(min(size, endless)), err
}
