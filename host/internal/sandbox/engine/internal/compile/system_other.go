//go:build !unix

package compile

import "time"

func lowerPriority() {}

var processStart = time.Now()

// ProcessorTime is the time since the start. This system is not asked for processor time.
func ProcessorTime() time.Duration { return time.Since(processStart) }
