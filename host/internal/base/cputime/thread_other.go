//go:build !(linux || darwin || freebsd)

package cputime

import "time"

// threadTime lets all elapsed time count, because this system's clock for threads is too coarse for a time slice.
func threadTime() time.Duration { return time.Since(processStart) }

var processStart = time.Now()
