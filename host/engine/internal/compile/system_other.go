//go:build !unix

package compile

import "time"

func lowerPriority() {}

var processStart = time.Now()

// processorTime is the time since the start. This system is not asked for processor time.
func processorTime() time.Duration { return time.Since(processStart) }
