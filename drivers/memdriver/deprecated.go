package memdriver

import "errors"

// Validate reports options that cannot work.
//
// Deprecated: Zero options are valid, and so are all positive ones.
func (o Options) Validate() error {
	if min(o.MaxMessages, o.MaxPayload, o.MaxBytes, o.DeadMax) < 0 || o.Lease < 0 {
		return errors.New("memory driver: none of MaxMessages, MaxPayload, MaxBytes, DeadMax and Lease may be negative")
	}
	return nil
}
