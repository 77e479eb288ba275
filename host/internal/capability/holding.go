package capability

// Holding is something of which an instance can hold only so much at once, and which may outlast a message.
type Holding struct {
	Name        string // a plural, with the key that changes the limit if there is one
	Used, Limit uint64
	// Refused is true if the guest has asked for more than the limit since the previous report.
	Refused bool
	// Passing is true if a healthy guest may also use the whole limit between two messages.
	Passing bool
}

// Keeper is a Session with Holdings.
type Keeper interface {
	// AppendHoldings reports the session's Holdings. The guest is not running meanwhile.
	AppendHoldings(all []Holding) []Holding
}
