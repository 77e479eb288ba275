// Package bytesize writes numbers of bytes for people, and reads those of settings.
package bytesize

import (
	"fmt"
	"strconv"
	"strings"
)

// OfSetting reads a drivers.Size.
func OfSetting(size string) uint64 {
	digits, shift := size, 0
	for i, unit := range []string{"KiB", "MiB", "GiB"} {
		if before, ok := strings.CutSuffix(size, unit); ok {
			digits, shift = before, 10*(i+1)
		}
	}
	n, _ := strconv.ParseUint(digits, 10, 64) // package config has written it
	return n << shift
}

// Text writes a size as the configuration does.
func Text(n uint64) string {
	for _, u := range []struct {
		size uint64
		name string
	}{{1 << 30, "GiB"}, {1 << 20, "MiB"}, {1 << 10, "KiB"}} {
		if n >= u.size && n%u.size == 0 {
			return fmt.Sprintf("%d %s", n/u.size, u.name)
		}
	}
	if n >= 1<<20 {
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	}
	return fmt.Sprintf("%d bytes", n)
}
