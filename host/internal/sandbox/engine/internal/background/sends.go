// Package background has the rules for the background work of a worker instance: how many messages the work may send, how
// much processor time it may use, and when a stopping instance has finished. Only one goroutine at a time uses a value.
package background

import (
	"crypto/rand"
	"fmt"
	"strconv"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// SendBudget bounds the messages that background work sends, together with their follow-ups. The host cannot tell which message has
// caused a piece of background work. So an instance has one budget, and each message that it serves adds its own allowance
// of follow-ups to that budget. Messages that only cause each other therefore use the budget up.
type SendBudget struct {
	total  int    // the handler's send_total; 0 means no bound
	left   int    // how many more messages may follow from background work
	earned int    // what was added to left since the current tree began
	tree   string // the header that puts the sent messages into one tree; "" before the tree's first message
}

// NewSendBudget returns a full budget. A total of 0 means no bound.
func NewSendBudget(total int) SendBudget { return SendBudget{total: total, left: total} }

// Inherit adds the allowance of a message with the given headers. A message without the header has the whole total.
func (b *SendBudget) Inherit(h drivers.Header) {
	allowance := b.total
	if _, ok := h.Get(abi.HeaderFollowUps); ok {
		allowance = min(allowance, h.Count(abi.HeaderFollowUps))
	}
	b.add(allowance)
}

// Refill makes the budget full again.
func (b *SendBudget) Refill() { b.add(b.total) }

// add adds to the budget. Each time that a whole total has been added, the following messages form a new tree.
func (b *SendBudget) add(n int) {
	b.left = min(b.total, b.left+n)
	b.earned += n
	if b.earned >= b.total {
		b.earned = 0
		b.tree = ""
	}
}

// Spend takes one message from the budget, and sets the message's headers. The message gets a thousandth of the budget as
// the allowance for its own follow-ups, as long as half of the total stays with the instance.
func (b *SendBudget) Spend(m *drivers.Message) error {
	if b.total == 0 {
		return nil
	}
	if b.left == 0 {
		return fmt.Errorf("%w: background work has used up send_total = %d; 0 lifts the bound", capability.ErrTooLarge, b.total)
	}
	allowance := max(0, min(b.left/1000, b.left-1-b.total/2))
	b.left -= 1 + allowance
	if b.tree == "" {
		b.tree = tree.Place{Mark: tree.Name(rand.Text())}.Within(b.total).String()
	}
	if m.Headers == nil {
		m.Headers = drivers.Header{}
	}
	m.Headers.Set(abi.HeaderFollowUps, strconv.Itoa(allowance))
	m.Headers.Set(tree.Header, b.tree)
	return nil
}
