package capability

import "github.com/guesthand/guesthand/host/internal/base/holding"

// Holding is something of which an instance can hold only so much at once.
type Holding = holding.Holding

// Keeper is a Session with Holdings.
type Keeper interface {
	// AppendHoldings reports the session's Holdings. The guest is not running meanwhile.
	AppendHoldings(all []Holding) []Holding
}
