package disk

import "golang.org/x/sys/windows"

// Measure returns the space on the disk of a directory.
func Measure(dir string) (Space, error) {
	path, err := windows.UTF16PtrFromString(dir)
	if err != nil {
		return Space{}, err
	}
	var free, total uint64
	err = windows.GetDiskFreeSpaceEx(path, &free, &total, nil)
	return Space{Free: int64(min(free, 1<<60)), Total: int64(min(total, 1<<60)), Files: unlimited}, err
}
