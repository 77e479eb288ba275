// Package whole has the type by which guesthttp knows a body that does not stream. Asking a body for an interface would
// make Go's runtime build a method table, again for each message.
package whole

import "bytes"

// Body is the body of a response that has come at once.
type Body struct{ bytes.Reader }

// Close does nothing.
func (*Body) Close() error { return nil }
