package drivers

// Narrower is implemented by a Finder that can tell messages with the same id apart. Without it, the host cancels a message
// of one job only at its next delivery, and cannot promote it.
type Narrower interface {
	// Narrow returns a Finder for which only the messages exist that match accepts. match gets a message as FindWaiting
	// returns it. It must only read fields that a message keeps, such as Job and Headers, and must not call the queue.
	//
	// If the queue is a TimedFinder, so is the result.
	Narrow(match func(*Delivery) bool) Finder
}
