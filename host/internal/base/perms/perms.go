// Package perms checks who may write to files that the host trusts: compiled code that it runs, the
// store and socket in its data directory, and modules to which the configuration grants something.
// On Windows file modes say nothing, so there it only creates directories and accepts everything.
package perms

import "fmt"

// ForeignError: a directory should belong to this process alone, but another user controls it.
type ForeignError struct {
	Dir string
	Why string // who owns it, or may write to it
	Fix string // the command that lets the host use it
}

func (e *ForeignError) Error() string {
	return fmt.Sprintf("%s %s, so the host does not use it; to change that: %s", e.Dir, e.Why, e.Fix)
}
