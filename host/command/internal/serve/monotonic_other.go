//go:build !linux

package serve

import "time"

// monotonic returns 0. Only systemd needs the clock.
func monotonic() time.Duration { return 0 }
