package tcp

import (
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

var _ interface {
	capability.Renewer
	capability.Settler
	capability.Conversation
	capability.Spoiler
	capability.Keeper
} = (*session)(nil)

// replyTime is how long after a write the server may be about to reply. Some protocols have no replies.
const replyTime = 2 * time.Second

// Renew implements capability.Renewer.
func (s *session) Renew() {
	s.connects = 0
	s.failure = nil
	s.awaited = ""
	s.moved.Store(0)
	s.forgetDeliveries()
}

// Settle implements capability.Settler.
func (s *session) Settle(end *abi.End) (spoiled string) {
	s.explainEnd(end)
	return ""
}

// Midway implements capability.Conversation.
func (s *session) Midway(stopping bool) bool {
	if !stopping {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.open {
		if asked := c.asked.Load(); asked != nil && time.Since(*asked) < replyTime {
			return true
		}
	}
	return false
}

// Spoiled implements capability.Spoiler.
func (s *session) Spoiled() string {
	for target := range s.open {
		address, _, _ := strings.Cut(target, "/")
		return "the connection to " + address + " stays open"
	}
	return "a TCP connection has failed, or waits for an answer"
}

// AppendHoldings implements capability.Keeper.
func (s *session) AppendHoldings(all []capability.Holding) []capability.Holding {
	if s.grant == nil {
		return all
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	all = append(all, capability.Holding{Name: "connections (tcp.connections)",
		Used: uint64(len(s.open)), Limit: uint64(s.grant.connections), Refused: s.refused})
	s.refused = false
	return all
}
