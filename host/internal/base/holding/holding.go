// Package holding describes how much of a limit an instance uses. Files and capabilities report that to the engine.
package holding

// Holding is something of which an instance can hold only so much at once, and which may outlast a message.
type Holding struct {
	Name        string // a plural, with the key that changes the limit if there is one
	Used, Limit uint64
	// Refused is true if the guest has asked for more than the limit since the previous report.
	Refused bool
	// Passing is true if a healthy guest may also use the whole limit between two messages.
	Passing bool
}
