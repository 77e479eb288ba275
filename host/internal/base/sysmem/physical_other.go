//go:build !linux && !darwin && !windows

package sysmem

func physical() (uint64, bool) { return 0, false }
