//go:build !unix

package hosttest

import "time"

// CPUTime returns 0, since it is unknown on this system.
func CPUTime() time.Duration { return 0 }
