// Package startfail names the cause of an error from loading or starting a module, so that no caller has to search the
// error's text. The engine sets a cause only from what the host saw itself, never from what the guest wrote.
package startfail

// Cause says which limit, if any, kept a module from loading or starting.
type Cause int

// The causes. Engine.Load reports the last three, and Module.Start reports the others.
const (
	// Other is any failure that no limit explains, such as a trap or an exception in the script.
	Other Cause = iota
	// Memory means that the start failed after the host had refused to grow the memory beyond the handler's limit.
	Memory
	// Timeout means that the start took longer than start_timeout.
	Timeout
	// Limit means that the start exceeded another of the handler's limits, such as call_depth.
	Limit
	// InitialMemory means that the module declares more initial memory than the handler's limit allows.
	InitialMemory
	// CompileMemory means that compiling took more than compile_memory, or more than the machine could spare.
	CompileMemory
	// CompileTime means that compiling took longer than compile_time.
	CompileTime
)
