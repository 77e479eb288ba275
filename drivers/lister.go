package drivers

import "context"

// Lister is implemented by queues whose waiting messages can be read. It also works for queues that were opened with SendOnly.
type Lister interface {
	// ListWaiting returns one page of the messages that no worker has, in an order that the driver chooses. It takes no lease
	// and changes nothing. A message that cannot be decoded is listed with Broken.
	//
	// A call reads at most MaxListed messages and a few MiB, however long the queue is. So a page can be short or empty
	// although more pages follow. A message that stays in its place during a walk through the pages is listed exactly once. A
	// message that is delivered or becomes due meanwhile may be missed or repeated.
	//
	// If ListOptions.After is not a cursor of this list, the error is ErrInvalid.
	ListWaiting(ctx context.Context, o ListOptions) (Page, error)
	// At returns a Finder for which only the message with this Listed.Entry exists, and only if match accepts it. That Finder
	// does not search the queue. match is as for a Narrower.
	At(entry string, match func(*Delivery) bool) Finder
}

const (
	// MaxListed is the most messages that one call of ListWaiting reads, and the most keys that ListKeys returns.
	MaxListed = 1024
	// MaxListedPayload is how many bytes of each payload ListWaiting returns.
	MaxListedPayload = 64 << 10
)

// ListOptions selects a page of a queue's messages.
type ListOptions struct {
	// Delayed selects the messages that wait for a time. Otherwise the list has the messages that wait for a worker.
	Delayed bool
	After   string // a Page.Next or a Listed.Cursor; "" for the first page
	Limit   int    // the most messages; 0: MaxListed
}

// Page is a part of a queue's messages.
type Page struct {
	Messages []Listed
	Next     string // the cursor for the next page; "" on the last page
}

// Listed is a message in a Page. Its NotBefore can also be set in the list of ready messages, if another producer has only
// written the time into the message and no worker has read it yet.
type Listed struct {
	Delivery        // without a lease and without the handler's state
	Size     int    // of the whole payload, in bytes
	Entry    string // names the message for Lister.At
	Cursor   string // continues the list after this message
	// MaybeHeld is true if the broker does not say whether a worker in another process has the message.
	MaybeHeld bool
}
